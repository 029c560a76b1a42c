//! The lines of env files and of AWS's credentials files, as people write them.

/// The name and the value in `NAME=VALUE`, with or without `export`, blanks, quotes and a comment after the value. As in a
/// shell, a `#` begins a comment only after a blank and outside of quotes, so one inside a secret stays.
pub fn assignment(line: &str) -> Option<(&str, String)> {
    let (name, rest) = line.trim().split_once('=').filter(|(name, _)| !name.starts_with(['#', ';']))?;
    let value = rest.trim_start();
    // In `name = #secret` the blank belongs to the sign. No shell reads such a line.
    let is_spaced = name.ends_with(char::is_whitespace) && !value.starts_with("# ");
    let value = quoted(value)
        .unwrap_or_else(|| before_comment(if is_spaced { value } else { rest }).trim().to_owned());
    let exported = name.strip_prefix("export").filter(|name| name.starts_with(char::is_whitespace));
    Some((exported.unwrap_or(name).trim(), value))
}

/// The name in `[NAME]`, with or without a comment after it.
pub fn section(line: &str) -> Option<&str> {
    Some(line.trim_start().strip_prefix('[')?.split_once(']')?.0.trim())
}

fn before_comment(text: &str) -> &str {
    let mut signs = text.match_indices('#').map(|(at, _)| &text[..at]);
    signs.find(|before| before.ends_with(char::is_whitespace)).unwrap_or(text)
}

/// What is between two quotes, if at most a comment follows.
fn quoted(value: &str) -> Option<String> {
    let quote = value.chars().next().filter(|first| matches!(first, '\'' | '"'))?;
    let text = &value[1..];
    // `'\''` is a quote inside of single quotes.
    let closes =
        |at: &usize| !text[..*at].ends_with(r"'\'") && before_comment(&text[at + 1..]).trim().is_empty();
    let inner = &text[..text.match_indices(quote).map(|(at, _)| at).find(closes)?];
    Some(if quote == '\'' { inner.replace(r"'\''", "'") } else { inner.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_goes_and_a_secret_stays_whole() {
        for (line, value) in [
            ("KEY=abc # the old server", "abc"),
            ("export\tKEY=abc\t#ann's\r", "abc"),
            ("KEY = abc # a=b", "abc"),
            ("KEY=a#b", "a#b"),
            ("KEY=#ab# # c", "#ab#"),
            ("KEY = #ab", "#ab"),
            ("KEY= #none yet", ""),
            ("KEY = # none yet", ""),
            ("KEY=", ""),
            ("KEY='a #b' # it's 'c'", "a #b"),
            (r#"KEY="a #b" # "c""#, "a #b"),
            (r"KEY='a'\'' #b'", "a' #b"),
            (r"KEY='a'\'''", "a'"),
            ("KEY='ab", "'ab"),
            ("KEY=ü;b=", "ü;b="),
        ] {
            assert_eq!(assignment(line), Some(("KEY", value.to_owned())), "{line}");
        }
        for line in ["", "KEY", " # KEY=a", ";KEY=a"] {
            assert_eq!(assignment(line), None, "{line}");
        }
        assert_eq!((section("[work] # ann's"), section("KEY=[a]")), (Some("work"), None));
    }
}
