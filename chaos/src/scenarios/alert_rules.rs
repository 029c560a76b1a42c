//! The unit tests of docs/alerts.yml, which promtool runs. It needs no cluster.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::{Context, Scenario};
use crate::faults::needs;

pub const ALERT_RULES: Scenario = Scenario {
    name: "alert-rules",
    about: "Every alert has a promtool test in which it is silent and one in which it fires, and all of them pass.",
    run,
    ..Scenario::DEFAULT
};

fn run(_: &Context) -> Result<()> {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let tests = top.join("chaos/alerts/rules_test.yml");
    let rules = std::fs::read_to_string(top.join("docs/alerts.yml"))?;
    let untested = untested(&rules, &std::fs::read_to_string(&tests)?)?;
    ensure!(
        untested.is_empty(),
        "chaos/alerts/rules_test.yml needs a silent and a firing case for {untested:?}"
    );

    let promtool = needs::file(&["/usr/bin/promtool", "/usr/local/bin/promtool"], "prometheus")?;
    let output = Command::new(promtool).args(["test", "rules"]).arg(tests).output()?;
    let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    ensure!(output.status.success(), "promtool test rules: {out}{err}");
    Ok(())
}

/// Alerts that lack one of the two kinds of cases. In a case, `exp_alerts` follows `alertname`.
fn untested(rules: &str, tests: &str) -> Result<Vec<String>> {
    let names: Vec<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    ensure!(!names.is_empty(), "docs/alerts.yml has no alerts");
    let lines = tests.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words = lines.flat_map(|line| line.split([' ', ',', '{', '}'])).filter(|word| !word.is_empty());
    let words: Vec<&str> = words.collect();
    let has = |name: &str, first: &str| {
        words.windows(4).any(|case| case == ["alertname:", name, "exp_alerts:", first])
    };
    Ok(names.into_iter().filter(|name| !(has(name, "[]") && has(name, "-"))).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alert_needs_a_silent_and_a_firing_case() {
        let rules = "- alert: Both\n- alert: Silent\n- alert: Firing\n- alert: Bot\n";
        let silent = |name| format!("- {{eval_time: 1m, alertname: {name}, exp_alerts: []}}\n");
        let firing = |name| format!("  alertname: {name}\n  exp_alerts:\n    - exp_labels: {{}}\n");
        let tests = [
            silent("Both"),
            firing("Both"),
            silent("Silent"),
            firing("Firing"),
            format!("# {}", silent("Firing")),
        ];
        assert_eq!(untested(rules, &tests.concat()).unwrap(), ["Silent", "Firing", "Bot"]);
    }
}
