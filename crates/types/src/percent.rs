//! Percent-encoding, as in paths, queries and the denylists of IPFS. S3 encodes everything but letters, digits and `-_.~`.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const IN_SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const IN_PATH: &AsciiSet = &IN_SEGMENT.remove(b'/');

/// None if a percent sign has no two digits behind it, or the bytes are not UTF-8.
pub fn decode(text: &str) -> Option<String> {
    let decoded = percent_decode_str(text).decode_utf8().ok()?;
    is_well_formed(text).then(|| decoded.into_owned())
}

/// Whether each percent sign has two hex digits behind it. The library would let a lone one stand for itself.
pub fn is_well_formed(text: &str) -> bool {
    text.split('%').skip(1).all(|rest| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2)
}

/// `slash`: a slash is encoded too.
pub fn encode(text: &str, slash: bool) -> String {
    utf8_percent_encode(text, if slash { IN_SEGMENT } else { IN_PATH }).collect()
}

/// The names and values of a query, decoded as a form: `+` is a space. A name without `=` has an empty value. None if a part
/// cannot be decoded.
pub fn query(text: &str) -> Option<Vec<(String, String)>> {
    let parts = text.split('&').filter(|part| !part.is_empty());
    parts
        .map(|part| {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            Some((decode(&name.replace('+', " "))?, decode(&value.replace('+', " "))?))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_encoded_reads_back() {
        let text = "a b/ä+%~.txt";
        assert_eq!(encode(text, false), "a%20b/%C3%A4%2B%25~.txt");
        assert_eq!(encode("a/b", true), "a%2Fb");
        assert_eq!(encode("/dns4/a-b.example/Qm&x=ü", false), "/dns4/a-b.example/Qm%26x%3D%C3%BC");
        assert_eq!(decode(&encode(text, true)).as_deref(), Some(text));
        let ascii: String = (0..128u8).map(char::from).collect();
        let plain: String = ascii.chars().filter(|c| encode(&c.to_string(), true).len() == 1).collect();
        assert_eq!(plain, "-.0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz~");
        assert_eq!(decode(&encode(&ascii, true)), Some(ascii));
        for bad in ["%", "%a", "%zz", "%ff", "%%41", "%4%41", "%+1", "%ä", "%41%"] {
            assert_eq!(decode(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_query_has_names_and_values() {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let want = vec![pair("uploads", ""), pair("prefix", "a b&"), pair("x", "1=2")];
        assert_eq!(query("uploads&prefix=a+b%26&&x=1=2"), Some(want));
        assert_eq!(
            query("cost+centre=a+b&c%2B%2B=1"),
            Some(vec![pair("cost centre", "a b"), pair("c++", "1")])
        );
        assert_eq!(query(""), Some(Vec::new()));
        assert_eq!(query("a=%"), None);
    }
}
