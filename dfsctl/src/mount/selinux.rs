//! SELinux's mount options, which the kernel takes as they are in mount(8).

const OPTIONS: [&str; 4] = ["context", "fscontext", "defcontext", "rootcontext"];

/// Whether this is one of them. `context` is also an alias of `dfs_context`, but only a label has colons.
pub(super) fn is_option(name: &str, value: &str) -> bool {
    OPTIONS.contains(&name) && (name != "context" || value.contains(':'))
}

/// `OPTION=LABEL` for the kernel. The label gets double quotes, because its categories are separated by commas.
pub(super) fn parse(text: &str) -> Result<String, String> {
    let (name, label) = text.split_once('=').unwrap_or((text, ""));
    if !OPTIONS.contains(&name) {
        return Err(format!("write {}=LABEL", OPTIONS.join("=LABEL, ")));
    }
    let label = label.strip_prefix('"').and_then(|label| label.strip_suffix('"')).unwrap_or(label);
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "_-.:,".contains(letter);
    if label.split(':').count() < 3 || !label.chars().all(is_allowed) {
        return Err(
            "a label is USER:ROLE:TYPE[:LEVEL], such as system_u:object_r:httpd_sys_content_t:s0".to_owned()
        );
    }
    Ok(format!("{name}=\"{label}\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_quoted_once_and_cannot_end_its_quotes() {
        let quoted = "fscontext=\"u:r:t:s0-s0:c0.c9,c12\"";
        assert_eq!(parse("fscontext=u:r:t:s0-s0:c0.c9,c12").unwrap(), quoted);
        assert_eq!(parse(quoted).unwrap(), quoted);
        for wrong in ["u:r:t", "context", "context=reader", "suid=u:r:t", "context=u:r:t\",allow_other"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
