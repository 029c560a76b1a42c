//! Makes a page from the Markdown of our own documents. The page loads nothing and links only to this server: raw HTML
//! is shown as text, and of images and other links only the text stays.

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd, html};

const STYLE: &str = "body{font:16px/1.5 system-ui,sans-serif;max-width:60rem;margin:2rem auto;padding:0 1rem;color:#1b1f24;background:#fff}\
h1,h2,h3{line-height:1.2;margin:2rem 0 .5rem}h2{border-bottom:1px solid #d0d7de}\
code,pre{font:14px/1.45 ui-monospace,monospace;background:#f3f4f6;border-radius:4px}code{padding:.1em .3em}\
pre{padding:.8rem;overflow-x:auto}pre code{padding:0}table{border-collapse:collapse;display:block;overflow-x:auto}\
td,th{border:1px solid #d0d7de;padding:.25rem .6rem;text-align:left;vertical-align:top}\
@media(prefers-color-scheme:dark){body{color:#e6edf3;background:#0d1117}code,pre{background:#161b22}a{color:#6cb6ff}td,th,h2{border-color:#30363d}}";

/// The name of a heading in links, made as GitHub makes it.
pub fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.flat_map(char::to_lowercase).map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// A whole page.
pub fn page(title: &str, markdown: &str) -> String {
    let mut out = String::from(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\"><title>",
    );
    html::push_html(&mut out, [Event::Text(title.into())].into_iter());
    out.extend(["</title><style>", STYLE, "</style>\n"]);
    let mut in_link = false;
    let events = Parser::new_ext(markdown, Options::ENABLE_TABLES).into_offset_iter();
    let events = events.filter_map(|(event, source)| match event {
        Event::Start(Tag::Heading { level, classes, attrs, .. }) => {
            let id = anchor(markdown[source].trim_start_matches('#').trim());
            Some(Event::Start(Tag::Heading { level, id: Some(id.into()), classes, attrs }))
        }
        Event::Start(Tag::Link { link_type, dest_url, title, id }) => {
            let dest_url = route(&dest_url)?.to_owned().into();
            in_link = true;
            Some(Event::Start(Tag::Link { link_type, dest_url, title, id }))
        }
        Event::End(TagEnd::Link) => std::mem::take(&mut in_link).then_some(event),
        Event::Start(Tag::Image { .. }) | Event::End(TagEnd::Image) => None,
        Event::Start(Tag::HtmlBlock) => Some(Event::Start(Tag::Paragraph)),
        Event::End(TagEnd::HtmlBlock) => Some(Event::End(TagEnd::Paragraph)),
        Event::Html(text) | Event::InlineHtml(text) => Some(Event::Text(text)),
        Event::SoftBreak => Some(Event::Text(" ".into())),
        other => Some(other),
    });
    html::push_html(&mut out, events);
    out
}

/// Where a link of a document leads on this server. It has only two of the documents.
fn route(target: &str) -> Option<&str> {
    match target {
        "../troubleshooting.md" => Some("/docs/errors"),
        "reference/rest.md" => Some("/docs"),
        fragment => fragment.starts_with('#').then_some(fragment),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_our_documents_use() {
        let page = page(
            "<T>",
            "# A `b`\n\nOne <b>\ntwo **three** [x](#y).\n\n- i\n  j\n- [k](reference/rest.md)\n\n| a | b |\n|---|---|\n| `c\\|d` | <e> |\n\n```\n<f> *g*\n```\n",
        );
        for part in [
            "<title>&lt;T&gt;</title>",
            "<h1 id=\"a-b\">A <code>b</code></h1>",
            "<p>One &lt;b&gt; two <strong>three</strong> <a href=\"#y\">x</a>.</p>",
            "<ul>\n<li>i j</li>\n<li><a href=\"/docs\">k</a></li>\n</ul>",
            "<tr><th>a</th><th>b</th></tr>",
            "<tr><td><code>c|d</code></td><td>&lt;e&gt;</td></tr>",
            "<pre><code>&lt;f&gt; *g*\n</code></pre>",
        ] {
            assert!(page.contains(part), "{part}\nnot in\n{page}");
        }
    }

    #[test]
    fn raw_html_images_and_foreign_links_stay_text() {
        let page =
            page("T", "<script>a</script>\n\n[b](javascript:1) ![c](c.png) [d](guides/d.md) <e:f> <gg:h>");
        let (_, body) = page.split_once("</style>\n").unwrap();
        assert_eq!(body, "<p>&lt;script&gt;a&lt;/script&gt;\n</p>\n<p>b c d &lt;e:f&gt; gg:h</p>\n");
    }

    #[test]
    fn anchors() {
        assert_eq!(anchor("GET /files/{id}"), "get-filesid");
        assert_eq!(anchor("not_found"), "not_found");
    }
}
