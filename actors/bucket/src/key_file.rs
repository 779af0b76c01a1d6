//! Reads the keys of S3 and Azure from `tier_key_file`: a credentials file of AWS, shell variables, or a
//! connection string. No error contains a part of the file.

use crate::settings::BucketSettingsError;

/// Prefixes of names that the clouds' tools use, after `normalize`.
const PREFIXES: [&str; 3] = ["export", "aws", "azurestorage"];

/// The value with this name, if the text has one.
pub(crate) fn optional<'a>(
    text: &'a str,
    name: &str,
) -> Result<Option<&'a str>, BucketSettingsError> {
    let lines = text.split(['\n', '\r']).filter(|line| !line.trim_start().starts_with(['#', ';']));
    let pairs = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.split_once('='));
    let mut values =
        pairs.filter(|(key, _)| normalize(key) == normalize(name)).map(|(_, value)| {
            value.split(" #").next().unwrap_or(value).trim().trim_matches(['"', '\''])
        });
    let value = values.next().filter(|value| !value.is_empty());
    if values.next().is_some() {
        return Err(BucketSettingsError::new(
            format!("tier_key_file has '{name}' twice"),
            "keep only one profile in it",
        ));
    }
    if value.is_some_and(|value| !value.bytes().all(|byte| byte.is_ascii_graphic())) {
        let message =
            format!("'{name}' in tier_key_file has a space or a character that is not ASCII");
        return Err(BucketSettingsError::new(message, "copy the value again"));
    }
    Ok(value)
}

pub(crate) fn required<'a>(text: &'a str, name: &str) -> Result<&'a str, BucketSettingsError> {
    let missing = || {
        BucketSettingsError::new(
            format!("tier_key_file has no line '{name} = …'"),
            "docs/tiering.md has the content for each store",
        )
    };
    optional(text, name)?.ok_or_else(missing)
}

fn normalize(name: &str) -> String {
    let plain = name.replace(['_', ' ', '\t'], "").to_ascii_lowercase();
    PREFIXES
        .iter()
        .fold(&*plain, |rest, prefix| rest.strip_prefix(prefix).unwrap_or(rest))
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_as_the_tools_of_the_clouds_write_them() {
        for (text, name) in [
            ("[default]\r\naws_secret_access_key = a/b+==\r\n", "aws_secret_access_key"),
            ("# aws_access_key_id=x\nexport AWS_ACCESS_KEY_ID='a/b+==' # new", "aws_access_key_id"),
            ("AccountName=n;AccountKey=a/b+==;EndpointSuffix=s", "account_key"),
            ("AZURE_STORAGE_ACCOUNT_KEY=\"a/b+==\"", "account_key"),
        ] {
            assert_eq!(required(text, name), Ok("a/b+=="), "{text}");
        }
    }

    #[test]
    fn errors_name_the_line_and_no_secret() {
        for text in [
            "hidden",
            "account_key=hidden\naccount_key=hidden",
            "account_key=“hidden”",
            "account_key=",
        ] {
            let error = required(text, "account_key").unwrap_err().to_string();
            assert!(error.contains("account_key") && !error.contains("hidden"), "{error}");
        }
    }
}
