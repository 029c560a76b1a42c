//! Lays the settings file and the flags over the defaults. A value replaces the one below it whole, a list too, and none is
//! converted to another type.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

pub(super) struct InvalidSetting {
    /// `None` if no single setting is to blame.
    pub name: Option<String>,
    pub reason: String,
}

/// `defaults` and `flags` are objects, and `flags` has only those that were given.
pub(super) fn merge<S: DeserializeOwned>(
    defaults: &Value,
    file: &toml::Table,
    flags: &Value,
) -> Result<S, InvalidSetting> {
    let invalid = |name: &str, reason: String| InvalidSetting { name: Some(name.to_owned()), reason };
    let mut chosen = flags.as_object().cloned().unwrap_or_default();
    for (name, value) in file.iter().filter(|(name, _)| flags.get(name.as_str()).is_none()) {
        match serde_json::to_value(value).map_err(|error| invalid(name, error.to_string()))? {
            // JSON has null for `nan` and `inf`, which would unset the setting.
            Value::Null => return Err(invalid(name, format!("invalid value: {value}"))),
            value => chosen.insert(name.clone(), value),
        };
    }
    over_defaults::<S>(defaults, chosen.clone()).map_err(|error| {
        // serde does not name the field that it could not read, so each is tried alone.
        let first = chosen.into_iter().find_map(|(name, value)| {
            let error = over_defaults::<S>(defaults, Map::from_iter([(name.clone(), value)])).err()?;
            Some(invalid(&name, error.to_string()))
        });
        first.unwrap_or_else(|| InvalidSetting { name: None, reason: error.to_string() })
    })
}

fn over_defaults<S: DeserializeOwned>(defaults: &Value, chosen: Map<String, Value>) -> serde_json::Result<S> {
    let mut values = defaults.as_object().cloned().unwrap_or_default();
    values.extend(chosen);
    serde_json::from_value(Value::Object(values))
}
