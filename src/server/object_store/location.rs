//! Reads an `s3://` URL, and the `AWS_*` variables that say how to reach it. It looks for credentials nowhere else.

use std::path::PathBuf;

use rusty_s3::{Bucket, Credentials, UrlStyle};

/// A bucket, a place in it, and the access to it.
#[derive(Clone, Debug)]
pub(super) struct Location {
    pub bucket: Bucket,
    /// Without a slash at either end. It may be empty.
    pub path: String,
    pub credentials: Credentials,
    /// A file with CA certificates that are trusted beside the usual ones.
    pub authorities: Option<PathBuf>,
}

/// Unstable: returns true if the text is meant as the URL of an object or a prefix.
pub fn is_url(text: &str) -> bool {
    text.trim_start().get(..SCHEME.len()).is_some_and(|start| start.eq_ignore_ascii_case(SCHEME))
}

impl Location {
    pub(super) fn read(url: &str, environment: &dyn Fn(&str) -> Option<String>) -> Result<Self, String> {
        let (name, path) = split(url)?;
        let variable =
            |name: &str| environment(name).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty());
        let required =
            |name: &str| variable(name).ok_or_else(|| format!("object storage needs the variable {name}"));
        let key = required("AWS_ACCESS_KEY_ID")?;
        let secret = required("AWS_SECRET_ACCESS_KEY")?;
        let credentials = match variable("AWS_SESSION_TOKEN") {
            Some(token) => Credentials::new_with_token(key, secret, token),
            None => Credentials::new(key, secret),
        };
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let region = region.unwrap_or_else(|| REGION_DEFAULT.to_owned());
        if !region.chars().all(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_')) {
            return Err(format!("the region {region:?} is not one such as eu-west-1 (variable AWS_REGION)"));
        }
        let given = ENDPOINT_VARIABLES.into_iter().find_map(|name| Some((name, variable(name)?)));
        // Amazon's certificates do not cover a bucket with a dot in its name.
        let style =
            if given.is_some() || name.contains('.') { UrlStyle::Path } else { UrlStyle::VirtualHost };
        let (source, endpoint) =
            given.unwrap_or_else(|| ("AWS_REGION", format!("https://s3.{region}.amazonaws.com")));
        let is_plain = !endpoint.contains(['@', '?', '#']);
        let endpoint = format!("{}/", endpoint.trim_end_matches('/')).parse().ok().filter(|_| is_plain);
        let bucket = endpoint.and_then(|endpoint| Bucket::new(endpoint, style, name.to_owned(), region).ok());
        let bucket = bucket
            .ok_or_else(|| format!("the variable {source} must give a URL such as https://HOST:PORT"))?;
        Ok(Self {
            bucket,
            path: path.to_owned(),
            credentials,
            authorities: variable("AWS_CA_BUNDLE").map(PathBuf::from),
        })
    }
}

/// Returns the bucket and the path.
fn split(url: &str) -> Result<(&str, &str), String> {
    let rest = url.trim().get(SCHEME.len()..).filter(|_| is_url(url));
    let rest = rest.ok_or("the URL must have the form s3://BUCKET/PATH")?;
    let (bucket, path) = rest.split_once('/').unwrap_or((rest, ""));
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '.' | '_');
    if !(3..=BUCKET_BYTES_MAX).contains(&bucket.len()) || !bucket.chars().all(is_allowed) {
        return Err(format!(
            "a bucket's name has 3 to {BUCKET_BYTES_MAX} letters, digits, dots or hyphens; a host goes in the variable AWS_ENDPOINT_URL"
        ));
    }
    let path = path.trim_end_matches('/');
    // An HTTP client or a proxy would resolve these, and so name another object.
    let has_odd_part = !path.is_empty() && path.split('/').any(|part| matches!(part, "" | "." | ".."));
    if path.len() > PATH_BYTES_MAX || has_odd_part || path.contains(char::is_control) {
        return Err(format!(
            "the path must have at most {PATH_BYTES_MAX} bytes, and no empty part, `.`, `..` or control character"
        ));
    }
    Ok((bucket, path))
}

const SCHEME: &str = "s3://";
const ENDPOINT_VARIABLES: [&str; 2] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];
const REGION_DEFAULT: &str = "us-east-1";
const BUCKET_BYTES_MAX: usize = 63;
/// A key has at most 1,024 bytes, of which the name of an object with settled events takes about 100.
const PATH_BYTES_MAX: usize = 900;

#[cfg(test)]
mod tests {
    use super::Location;

    fn read(url: &str, variables: &[(&str, &str)]) -> Result<String, String> {
        let keys = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")];
        let environment = |name: &str| {
            variables
                .iter()
                .chain(&keys)
                .find(|(known, _)| *known == name)
                .map(|(_, value)| (*value).to_owned())
        };
        let found = Location::read(url, &environment)?;
        Ok(found.bucket.object_url(&found.path).to_string())
    }

    #[test]
    fn the_variables_choose_the_host() {
        assert_eq!(read("s3://logs/a", &[]).unwrap(), "https://logs.s3.us-east-1.amazonaws.com/a");
        let region = [("AWS_DEFAULT_REGION", "eu-west-1\r\n")];
        assert_eq!(
            read(" S3://a.logs/b c/ ", &region).unwrap(),
            "https://s3.eu-west-1.amazonaws.com/a.logs/b%20c"
        );
        let endpoints =
            [("AWS_ENDPOINT_URL", "http://other"), ("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:9/store")];
        assert_eq!(read("s3://logs/a?b", &endpoints).unwrap(), "http://127.0.0.1:9/store/logs/a%3Fb");
    }

    #[test]
    fn an_error_names_its_cause() {
        for (url, variable, cause) in [
            ("https://logs", ("", ""), "s3://BUCKET"),
            ("s3://host:9000/logs", ("", ""), "AWS_ENDPOINT_URL"),
            ("s3://logs/../other", ("", ""), "the path"),
            ("s3://logs", ("AWS_SECRET_ACCESS_KEY", " "), "AWS_SECRET_ACCESS_KEY"),
            ("s3://logs", ("AWS_REGION", "evil.example/"), "AWS_REGION"),
            ("s3://logs", ("AWS_ENDPOINT_URL", "localhost:9000"), "AWS_ENDPOINT_URL"),
            ("s3://logs", ("AWS_ENDPOINT_URL", "http://user:word@host"), "AWS_ENDPOINT_URL"),
        ] {
            let error = read(url, &[variable]).unwrap_err();
            assert!(error.contains(cause), "{url}: {error}");
        }
    }

    #[test]
    fn any_text_is_refused_or_stays_in_its_bucket() {
        let pieces = ["/", "..", ".", "a", "%2e", "\\", "?", "#", " ", "é", "\n"];
        let mut draw = chronon_core::types::Prng::from_key([1; 32]);
        for _ in 0..5000 {
            let path: String = (0..draw.below(6)).map(|_| pieces[draw.below(11) as usize]).collect();
            let found = read(&format!("s3://logs/{path}"), &[("AWS_ENDPOINT_URL", "http://host")]);
            assert!(found.iter().all(|url| url.starts_with("http://host/logs/")), "{path:?}: {found:?}");
        }
    }
}
