//! Keeps credentials out of messages.

/// Removes the user name, the password and the query from each URL in `text`. A query can hold a
/// signature, as Azure's shared access signatures do.
#[must_use]
pub fn without_credentials(text: &str) -> String {
    let mut kept = String::new();
    for word in text.split_inclusive(char::is_whitespace) {
        let Some((scheme, rest)) = word.split_once("://") else {
            kept.push_str(word);
            continue;
        };
        let url = rest.trim_end();
        let space = rest.trim_start_matches(|c: char| !c.is_whitespace());
        // A secret that nobody has escaped may contain a slash, so the last `@` counts.
        let url = url.rsplit_once('@').map_or(url, |(_, host_and_path)| host_and_path);
        let url = url.split_once('?').map_or(url, |(without_query, _)| without_query);
        kept.extend([scheme, "://", url, space]);
    }
    kept
}
