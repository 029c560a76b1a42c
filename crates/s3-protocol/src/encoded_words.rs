//! Encoded words (RFC 2047), in which S3 carries user metadata that is not ASCII: `=?UTF-8?B?R3LDvMOfZQ==?=`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// What fits into a word of 75 characters.
const WORD_BYTES: usize = 45;

/// The text itself, if a header can carry it unchanged.
pub fn encode(text: &str) -> String {
    if text.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ' || byte == b'\t') {
        return text.to_owned();
    }
    let (mut rest, mut words) = (text, Vec::new());
    while !rest.is_empty() {
        let word;
        (word, rest) = rest.split_at(rest.floor_char_boundary(WORD_BYTES));
        words.push(format!("=?UTF-8?B?{}?=", STANDARD.encode(word)));
    }
    words.join(" ")
}

/// Words that are malformed, or in another charset than UTF-8, ASCII and Latin-1, stay as they are.
pub fn decode(text: &str) -> String {
    const SPACES: [char; 2] = [' ', '\t'];
    let mut decoded = String::with_capacity(text.len());
    // Where the last encoded word ended, if only spaces came since. They do not count between two such words.
    let mut word_end = None;
    for piece in text.split_inclusive(SPACES) {
        let token = piece.trim_end_matches(SPACES);
        if let Some(word) = decode_word(token) {
            decoded.truncate(word_end.unwrap_or(decoded.len()));
            decoded.push_str(&word);
            word_end = Some(decoded.len());
        } else if !token.is_empty() {
            decoded.push_str(token);
            word_end = None;
        }
        decoded.push_str(&piece[token.len()..]);
    }
    decoded
}

fn decode_word(word: &str) -> Option<String> {
    let parts: Vec<&str> = word.strip_prefix("=?")?.strip_suffix("?=")?.split('?').collect();
    let [charset, encoding, text] = parts[..] else { return None };
    let bytes = match encoding {
        "B" | "b" => STANDARD.decode(text).ok()?,
        "Q" | "q" => quoted(text)?,
        _ => return None,
    };
    match charset.to_ascii_lowercase().as_str() {
        "utf-8" | "us-ascii" => String::from_utf8(bytes).ok(),
        "iso-8859-1" => Some(bytes.into_iter().map(char::from).collect()),
        _ => None,
    }
}

fn quoted(text: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut decoded) = (text.bytes(), Vec::new());
    while let Some(byte) = bytes.next() {
        let mut digit = || char::from(bytes.next()?).to_digit(16);
        decoded.push(match byte {
            b'_' => b' ',
            b'=' => (digit()? * 16 + digit()?) as u8,
            other => other,
        });
    }
    Some(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_encoded_reads_back() {
        assert_eq!(encode("Grüße"), "=?UTF-8?B?R3LDvMOfZQ==?=");
        assert_eq!(encode("plain, as it is"), "plain, as it is");
        for text in ["Grüße", "two\nlines", &"€ ".repeat(100), ""] {
            let encoded = encode(text);
            assert!(encoded.is_ascii() && encoded.split(' ').all(|word| word.len() <= 75), "{encoded}");
            assert_eq!(decode(&encoded), text);
        }
    }

    #[test]
    fn words_stand_among_plain_text() {
        for (sent, meant) in [
            ("=?utf-8?q?Gr=C3=BC=C3=9Fe_dir?=", "Grüße dir"),
            ("=?ISO-8859-1?Q?=FC?=  =?UTF-8?b?w58=?= and  more", "üß and  more"),
            ("a =?UTF-8?Q?b?= c =?UTF-8?Q?d?=", "a b c d"),
        ] {
            assert_eq!(decode(sent), meant);
        }
        for kept in ["=?UTF-8?B?!?=", "=?KOI8-R?B?wQ==?=", "=?UTF-8?Q?=F?=", "=?UTF-8?Q?=FF?=", "=?=", "a=?b"]
        {
            assert_eq!(decode(kept), kept);
        }
    }
}
