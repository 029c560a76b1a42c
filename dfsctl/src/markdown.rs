//! Turns parts of the manual into text for a terminal. It knows the Markdown that the pages of `dfsctl explain` use: headings,
//! code spans, links, bold text and escapes.

/// `page` is the path of the Markdown in the repository. A link becomes its text and the path of its target, and a code span
/// is put in quotes.
pub(crate) fn plain_text(markdown: &str, page: &str) -> String {
    let (mut text, mut rest) = (String::new(), markdown);
    loop {
        if rest.starts_with('#') && (text.is_empty() || text.ends_with('\n')) {
            rest = rest.trim_start_matches('#').strip_prefix(' ').unwrap_or(rest);
        }
        let mut chars = rest.chars();
        let Some(first) = chars.next() else { return text };
        rest = chars.as_str();
        if first == '`'
            && let Some((code, after)) = rest.split_once('`')
        {
            text += &format!("'{}'", code.replace("\\|", "|"));
            rest = after;
        } else if first == '['
            && let Some((label, after)) = rest.split_once(']')
            && let Some((target, after)) = after.strip_prefix('(').and_then(|link| link.split_once(')'))
        {
            text += &format!("{} ({})", plain_text(label, page), resolve(target, page));
            rest = after;
        } else if first == '*'
            && let Some(after) = rest.strip_prefix('*')
        {
            rest = after;
        } else if first == '\\'
            && let Some(escaped) = chars.next().filter(char::is_ascii_punctuation)
        {
            text.push(escaped);
            rest = chars.as_str();
        } else {
            text.push(first);
        }
    }
}

fn resolve(target: &str, page: &str) -> String {
    if target.contains("://") {
        return target.to_owned();
    }
    if target.starts_with('#') {
        return format!("{page}{target}");
    }
    let mut path: Vec<&str> = page.split('/').collect();
    path.pop();
    for name in target.split('/') {
        if name == ".." {
            path.pop();
        } else {
            path.push(name);
        }
    }
    path.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_goes_and_its_content_stays() {
        for (markdown, text) in [
            ("## no_space\n\n- **Add** `a`#1\n  a disk", "no_space\n\n- Add 'a'#1\n  a disk"),
            ("[Start\n`it`](../operations/a.md#b).", "Start\n'it' (docs/operations/a.md#b)."),
            ("[a](a.md), [b](#b)", "a (docs/reference/a.md), b (docs/reference/page.md#b)"),
            ("[a](https://a.example/../b)", "a (https://a.example/../b)"),
            (r"`[a](b) ** \|` \* [ü] (c) ` \", r"'[a](b) ** |' * [ü] (c) ` \"),
        ] {
            assert_eq!(plain_text(markdown, "docs/reference/page.md"), text);
        }
    }
}
