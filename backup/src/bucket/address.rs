//! Reads the URL of a backup.

use std::path::PathBuf;

use object_store::path::Path;

/// Object names have at most 1,024 bytes in all clouds.
const PREFIX_BYTES_MAX: usize = 800;
const FORMS: &str = "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///DIRECTORY";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cloud {
    Amazon,
    Google,
    Azure,
    Directory,
}

#[derive(Clone, Debug)]
pub(super) struct BucketAddress {
    pub(super) cloud: Cloud,
    /// Empty for a directory.
    pub(super) bucket: String,
    /// For a directory, its whole path.
    pub(super) prefix: Path,
}

impl BucketAddress {
    /// The error is one line.
    pub(super) fn parse(url: &str) -> Result<BucketAddress, String> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.contains('@') || (scheme != "file" && rest.contains(['?', '#', '@'])) {
            return Err("the URL of a backup has no credentials and no parameters: set the cloud's variables".into());
        }
        let wrong = |why: &str| format!("{}: {why}", url.escape_debug());
        let cloud = match scheme {
            "s3" => Cloud::Amazon,
            "gs" => Cloud::Google,
            "az" => Cloud::Azure,
            "file" => Cloud::Directory,
            _ => return Err(wrong(&format!("not one of {FORMS}"))),
        };
        if cloud == Cloud::Directory && (!bucket.is_empty() || prefix.is_empty()) {
            return Err(wrong("a directory needs its whole path after three slashes, as in file:///mnt/backup"));
        }
        if cloud != Cloud::Directory && !is_plain_name(bucket) {
            return Err(wrong("the name of a bucket has only letters, digits, dots, dashes and underscores"));
        }
        let prefix = Path::parse(prefix).ok().filter(|_| prefix.len() <= PREFIX_BYTES_MAX);
        let prefix = prefix.ok_or_else(|| wrong("its path is too long, or has an empty part, `.` or `..`"))?;
        Ok(BucketAddress { cloud, bucket: bucket.to_owned(), prefix })
    }

    /// False for a directory, and for a directory bucket of S3.
    pub(super) fn lists_in_order(&self) -> bool {
        self.cloud != Cloud::Directory && !self.bucket.ends_with("--x-s3")
    }

    pub(super) fn directory(&self) -> Option<PathBuf> {
        (self.cloud == Cloud::Directory).then(|| format!("/{}", self.prefix).into())
    }
}

/// True for the name of a bucket, a region or an account. Such names become parts of URLs and headers.
pub(super) fn is_plain_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    name.len() <= 255 && name.starts_with(|first: char| first.is_ascii_alphanumeric()) && name.bytes().all(is_plain)
}

/// True for a URL that both parsers of the HTTP client accept, and to which a path can be added.
pub(super) fn is_server_url(text: &str) -> bool {
    let is_http = text.starts_with("http://") || text.starts_with("https://");
    let has_host = text.parse::<http::Uri>().is_ok_and(|uri| uri.host().is_some_and(|host| !host.is_empty()));
    let is_plain = text.len() <= PREFIX_BYTES_MAX && text.is_ascii() && !text.contains(['?', '#', '@', '\\']);
    is_http && has_host && is_plain && reqwest::Url::parse(text).is_ok()
}
