//! Helpers to split the text of rules.

use coterie_base::text::is_space;

/// Whether a name or pattern contains characters that cannot be written in a line of rules: spaces or zeros.
pub fn has_spaces(text: &[u8]) -> bool {
    text.iter().any(|&byte| byte == 0 || is_space(byte))
}

/// Joins the words of each selector: from one that starts with `(` to one that ends with `)`.
///
/// # Errors
/// A selector is not closed: the index of its first word.
pub fn merge_selectors(words: &[&[u8]]) -> Result<Vec<Vec<u8>>, usize> {
    let mut merged = Vec::with_capacity(words.len());
    let mut open: Option<(usize, Vec<u8>)> = None;
    for (index, word) in words.iter().enumerate() {
        match &mut open {
            Some((_, selector)) => {
                selector.push(b' ');
                selector.extend_from_slice(word);
                if word.ends_with(b")")
                    && let Some((_, selector)) = open.take()
                {
                    merged.push(selector);
                }
            }
            None if word.starts_with(b"(") && !word.ends_with(b")") => {
                open = Some((index, word.to_vec()));
            }
            None => merged.push(word.to_vec()),
        }
    }
    match open {
        Some((index, _)) => Err(index),
        None => Ok(merged),
    }
}

/// Writes rules as a selector. Those that would end it or begin a quote are quoted.
pub fn parenthesized(rules: &[u8]) -> Vec<u8> {
    let quoted =
        |rule: &[u8]| match rule.ends_with(b")") || rule.contains(&b'"') || rule.contains(&b'\'') {
            true => format!("\"{}\"", rule.escape_ascii()).into_bytes(),
            false => rule.to_vec(),
        };
    let rules: Vec<_> = rules.split(|byte| *byte == b' ').map(quoted).collect();
    [b"(", &rules.join(&b' ')[..], b")"].concat()
}
