//! The form of an S3 key pair that the cluster has not issued itself.

pub const MAX_ACCESS_KEY_BYTES: usize = 128;

/// # Errors
/// The rule, if the header of a signature cannot carry this access key.
pub fn check_access_key(text: &str) -> Result<(), &'static str> {
    let fits = |byte: u8| byte.is_ascii_graphic() && !b"/:,=".contains(&byte);
    if !(3..=MAX_ACCESS_KEY_BYTES).contains(&text.len()) || !text.bytes().all(fits) {
        return Err("an access key has 3 to 128 ASCII characters, without spaces and without / : , =");
    }
    Ok(())
}

/// # Errors
/// The rule that it breaks.
pub fn check_secret_key(text: &str) -> Result<(), &'static str> {
    if !(8..=128).contains(&text.len()) || text.contains(char::is_control) {
        return Err("a secret key has 8 to 128 bytes, without control characters");
    }
    Ok(())
}
