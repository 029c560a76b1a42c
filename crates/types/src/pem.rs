//! PEM files as people save, paste and join them. Every reader of certificates and keys gives its TLS library the text that
//! these functions return, because libraries skip a block whose first line they do not recognize.
//!
//! Line ends, indentation, text encodings and text between blocks make no difference. A line that begins with `#` is a comment.
//! Errors give a line's number and never its text, which may be part of a key.

use zeroize::Zeroizing;

use crate::input::plain_text;

const BEGIN: &str = "-----BEGIN";
const END: &str = "-----END";
const DASHES: &str = "-----";
const BASE64: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const LINE_CHARS: usize = 64;

/// The file's certificates in their order, as strict PEM. Keys and parameters between them are left out.
///
/// # Errors
/// A sentence that names the line of a block that is damaged, or has certificates in another format.
pub fn certificates(file: &[u8]) -> Result<String, String> {
    let (text, mut strict) = (decoded(file), String::new());
    for block in blocks(&text)? {
        match block.label.as_str() {
            "CERTIFICATE" | "X509 CERTIFICATE" => strict.push_str(&block.strict("CERTIFICATE")?),
            // Its trust settings can forbid a use, and we would ignore them.
            "TRUSTED CERTIFICATE" => {
                return Err(block.error("has OpenSSL's trust settings: convert it with `openssl x509`"));
            }
            "PKCS7" | "CMS" => {
                return Err(block.error("is PKCS #7: convert it with `openssl pkcs7 -print_certs`"));
            }
            label if label.ends_with(" KEY") || label.ends_with(" PARAMETERS") => {}
            "X509 CRL" | "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => {}
            _ => return Err(block.error("is neither a certificate nor a key: correct or remove it")),
        }
    }
    Ok(strict)
}

/// The file's first private key, as strict PEM.
///
/// # Errors
/// A sentence that says that there is none, or that it is damaged or encrypted.
pub fn private_key(file: &[u8]) -> Result<Zeroizing<String>, String> {
    let text = decoded(file);
    let key = blocks(&text)?.into_iter().find(|block| block.label.ends_with("PRIVATE KEY"));
    let key = key.ok_or("the file has no private key in PEM")?;
    if key.label.starts_with("ENCRYPTED") || key.body.contains("Proc-Type:") {
        return Err(key.error("is an encrypted key: decrypt it with `openssl pkey`"));
    }
    key.strict(&key.label)
}

struct Block<'t> {
    label: String,
    body: &'t str,
    line: usize,
}

impl Block<'_> {
    fn error(&self, why: &str) -> String {
        format!("the PEM block at line {} {why}", self.line)
    }

    fn strict(&self, label: &str) -> Result<Zeroizing<String>, String> {
        let damaged = || self.error("is damaged or incomplete: copy it again from its source");
        let mut base64 = Zeroizing::new(String::with_capacity(self.body.len() + 2));
        base64.extend(self.body.trim_end_matches(|c: char| c == '=' || c.is_whitespace()).split_whitespace());
        let is_base64 = base64.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(&byte));
        if !is_base64 || base64.len() % 4 == 1 || der_length(&base64) != Some(base64.len() * 3 / 4) {
            return Err(damaged());
        }
        while !base64.len().is_multiple_of(4) {
            base64.push('=');
        }
        // With room for all, so that no copy of a key is left behind.
        let mut strict = Zeroizing::new(String::with_capacity(2 * (base64.len() + label.len() + LINE_CHARS)));
        strict.extend([BEGIN, " ", label, DASHES, "\n"]);
        for start in (0..base64.len()).step_by(LINE_CHARS) {
            strict.extend([&base64[start..base64.len().min(start + LINE_CHARS)], "\n"]);
        }
        strict.extend([END, " ", label, DASHES, "\n"]);
        Ok(strict)
    }
}

/// How many bytes the DER sequence in this base64 says that it has, with its header. A lost line leaves valid base64.
fn der_length(base64: &str) -> Option<usize> {
    let sextet = |byte: &u8| BASE64.iter().position(|known| known == byte);
    let bits = base64
        .as_bytes()
        .get(..8)?
        .iter()
        .try_fold(0, |bits, byte| Some(bits << 6 | sextet(byte)? as u64))?;
    let [_, _, 0x30, first, rest @ ..] = bits.to_be_bytes() else { return None };
    let Some(count) = first.checked_sub(0x80).map(usize::from) else { return Some(2 + usize::from(first)) };
    (2 + count)
        .checked_add(rest.get(..count)?.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)))
}

/// Without comments, and with the same line numbers. Dropping NULs also reads UTF-16 that was joined to a file in UTF-8.
fn decoded(file: &[u8]) -> Zeroizing<String> {
    let bytes = Zeroizing::new(plain_text(file).into_owned());
    let all = Zeroizing::new(String::from_utf8_lossy(&bytes).into_owned());
    let mut text = Zeroizing::new(String::with_capacity(all.len()));
    for line in all.split_inclusive(['\n', '\r']) {
        let is_invisible = |c: char| matches!(c, '\0' | '\u{200b}' | '\u{feff}');
        let first = line.chars().find(|c| !(c.is_whitespace() || is_invisible(*c) || *c == '\u{fffd}'));
        let mut chars =
            line.chars().filter(|c| !is_invisible(*c) && (first != Some('#') || *c == '\n')).peekable();
        while let Some(c) = chars.next() {
            // JSON and variables have line ends as `\n`.
            let is_escape = c == '\\' && chars.next_if(|next| matches!(next, 'n' | 'r')).is_some();
            text.push(if is_escape || c == '\u{a0}' { ' ' } else { c });
        }
    }
    text
}

fn blocks(text: &str) -> Result<Vec<Block<'_>>, String> {
    let (mut found, mut rest, mut line) = (Vec::new(), text, 1);
    loop {
        let (between, from_begin) = rest.split_at(rest.find(BEGIN).unwrap_or(rest.len()));
        check_between_blocks(between, line)?;
        line += between.matches('\n').count();
        let Some(begun) = from_begin.strip_prefix(BEGIN) else { return Ok(found) };
        // Such text may be meant to switch the block off, and TLS libraries take it so.
        let before = between.rsplit(['\n', '\r']).next().unwrap_or_default().trim_end();
        if !before.is_empty() && !before.ends_with(['"', '\'', '=', '\u{1a}', '\u{fffd}']) {
            return Err(format!(
                "line {line} has text before -----BEGIN: remove the text, or the whole PEM block"
            ));
        }
        let unended = || {
            format!("the PEM block at line {line} has no matching END line: copy it again from its source")
        };
        let (label, inside) = split_label(begun).ok_or_else(unended)?;
        let (body, ending) =
            inside.split_once(END).filter(|(body, _)| !body.contains(BEGIN)).ok_or_else(unended)?;
        (_, rest) = split_label(ending).filter(|(closing, _)| *closing == label).ok_or_else(unended)?;
        found.push(Block { label, body, line });
        line += from_begin[..from_begin.len() - rest.len()].matches('\n').count();
    }
}

fn split_label(text: &str) -> Option<(String, &str)> {
    let (label, rest) = text.split_once(DASHES)?;
    Some((label.split_whitespace().collect::<Vec<_>>().join(" "), rest))
}

/// Refuses the remains of a block, such as one whose dashes a word processor has replaced.
fn check_between_blocks(text: &str, first_line: usize) -> Result<(), String> {
    for (number, line) in (first_line..).zip(text.lines().map(str::trim)) {
        // The tag of an object identifier, which every certificate has.
        if line.contains('\u{6}') {
            return Err(format!(
                "line {number} is binary, and not PEM: convert DER or PKCS #12 with openssl"
            ));
        }
        let has_marker =
            ["BEGIN CERTIFICATE", "END CERTIFICATE", END, "-----B"].iter().any(|part| line.contains(part));
        let is_bare_base64 = line.len() >= LINE_CHARS && line.starts_with("MII") && !line.contains(' ');
        if has_marker || is_bare_base64 {
            return Err(format!(
                "line {number} belongs to a PEM block without a first line such as -----BEGIN CERTIFICATE-----"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A DER sequence of 100 bytes.
    fn block(label: &str, fill: &str) -> String {
        let line = fill.repeat(LINE_CHARS);
        format!("-----BEGIN {label}-----\nMGIA{}\n{line}\nAAAAAA==\n-----END {label}-----\n", &line[4..])
    }

    fn utf16(text: &str) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    #[test]
    fn files_as_people_save_and_join_them_give_the_same() {
        let (leaf, issuer, key) =
            (block("CERTIFICATE", "B"), block("CERTIFICATE", "/"), block("PRIVATE KEY", "D"));
        let (chain, all) = (format!("{leaf}{issuer}"), format!("{leaf}{key}{issuer}"));
        let commented: String = leaf.lines().map(|line| format!("# {line}\n")).collect();
        let texts = [
            all.clone(),
            all.replace("-----\n-----", "----------"),
            all.replace("-----\n-----", "-----\u{feff}-----"),
            all.replace("-----\n-----", "-----subject=CN = a\n---\n-----"),
            all.replace('\n', "\r\n"),
            all.replace('\n', "\r\r\n"),
            all.replace('\n', "\r"),
            all.replace('\n', " \t\n\n    "),
            all.replace('\n', " "),
            all.replace('\n', ""),
            all.replace(' ', "\u{a0}"),
            all.replace('=', ""),
            all.replace(" CERTIFICATE", " X509 CERTIFICATE"),
            format!("\"{}\"", all.replace('\n', "\\n")),
            format!("{commented}{}{all}\u{1a}", block("EC PARAMETERS", "E")),
        ];
        let encoded = [
            utf16(&all),
            [utf16(leaf.trim()), utf16(&key), utf16(&issuer)].concat(),
            [leaf.as_bytes(), &utf16(&key), &utf16(&issuer)].concat(),
            [b"Z\xfcrich\n", all.as_bytes()].concat(),
        ];
        for (number, file) in texts.map(String::into_bytes).into_iter().chain(encoded).enumerate() {
            assert_eq!(certificates(&file).as_ref(), Ok(&chain), "file {number}");
            assert_eq!(private_key(&file).as_deref(), Ok(&key), "file {number}");
        }
    }

    #[test]
    fn a_block_that_cannot_be_read_is_an_error() {
        let good = block("CERTIFICATE", "B");
        for (bad, why) in [
            (good.replace("-----END CERTIFICATE-----\n", ""), "line 6 has no matching END"),
            (good.replace("END CERTIFICATE", "END PRIVATE KEY"), "line 6 has no matching END"),
            (good.replace("-----BEGIN", "#-----BEGIN"), "line 10 belongs"),
            (format!(";{good}"), "line 6 has text before"),
            (good.replace("-----", "\u{2014}\u{2013}"), "line 6 belongs"),
            (good.replace(&format!("\n{}", "B".repeat(LINE_CHARS)), ""), "line 6 is damaged"),
            (good.replace("AAAAAA", "AAéAA"), "line 6 is damaged"),
            (format!("MII{}\n", "A".repeat(61)), "line 6 belongs"),
            ("0\u{2}\u{6}\u{3}".to_owned(), "line 6 is binary"),
            (block("TRUSTED CERTIFICATE", "B"), "openssl x509"),
            (block("PKCS7", "B"), "openssl pkcs7"),
            (block("CERTIFICAT", "B"), "neither"),
        ] {
            for file in [format!("{good}{bad}"), format!("{good}{bad}{good}")] {
                let error = certificates(file.as_bytes()).unwrap_err();
                assert!(error.contains(why), "{error} for {file}");
            }
        }
        for length in "-----B".len()..good.trim().len() {
            assert!(
                certificates(format!("{good}{}", &good[..length]).as_bytes()).is_err(),
                "cut at {length}"
            );
        }
    }

    #[test]
    fn an_encrypted_key_is_named_as_one() {
        let old = block("RSA PRIVATE KEY", "B").replace("MGIA", "Proc-Type: 4,ENCRYPTED\n\nMGIA");
        for key in [block("ENCRYPTED PRIVATE KEY", "B"), old] {
            assert!(private_key(key.as_bytes()).unwrap_err().contains("decrypt it"));
            assert_eq!(certificates(key.as_bytes()).as_deref(), Ok(""));
        }
    }
}
