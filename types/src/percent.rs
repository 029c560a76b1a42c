//! Percent-encoding, as in paths, queries and the denylists of IPFS. S3 encodes everything but letters, digits and `-_.~`.

/// None if a percent sign has no two digits behind it, or the bytes are not UTF-8.
pub fn decode(text: &str) -> Option<String> {
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        let mut digit = || (bytes.next()? as char).to_digit(16);
        let (high, low) = (digit()?, digit()?);
        out.push((high * 16 + low) as u8);
    }
    String::from_utf8(out).ok()
}

/// `slash`: a slash is encoded too.
pub fn encode(text: &str, slash: bool) -> String {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) || (byte == b'/' && !slash) {
            out.push(byte as char);
        } else {
            out.push('%');
            out.push(DIGITS[usize::from(byte >> 4)] as char);
            out.push(DIGITS[usize::from(byte & 15)] as char);
        }
    }
    out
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
        assert_eq!(decode(&encode(text, true)).as_deref(), Some(text));
        for bad in ["%", "%a", "%zz", "%ff"] {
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
