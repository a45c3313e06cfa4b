//! New secrets.

/// Draws a secret of 130 random bits.
///
/// # Errors
/// This system gives no random numbers.
pub fn new_key() -> Result<String, String> {
    // Without letters and digits that look alike.
    const DIGITS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
    let mut bytes = [0; 26];
    let drawn = aws_lc_rs::rand::fill(&mut bytes);
    drawn.map_err(|_| "this system gives no random numbers")?;
    let digits = bytes.iter().map(|byte| DIGITS[usize::from(byte % 32)]);
    Ok(digits.map(char::from).collect())
}
