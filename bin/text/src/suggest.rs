//! Finds similar words for "did you mean …?" suggestions.

/// Returns the most similar word in `known`, or `None` if no word is similar enough.
pub fn nearest_word<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    known
        .into_iter()
        .map(|word| (strsim::jaro_winkler(given, word), word))
        .filter(|(similarity, _)| *similarity > 0.8)
        .max_by(|(a, _), (b, _)| a.total_cmp(b))
        .map(|(_, word)| word)
}

#[cfg(test)]
mod tests {
    use super::nearest_word;

    #[test]
    fn only_similar_words_are_suggested() {
        let known = ["segment_size", "segment_cache_size", "listen_addr"];
        assert_eq!(nearest_word("segmnt_size", known), Some("segment_size"));
        assert_eq!(nearest_word("listen_adr", known), Some("listen_addr"));
        assert_eq!(nearest_word("zzz", known), None);
    }
}
