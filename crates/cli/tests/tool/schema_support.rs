//! Infers a JSON schema from sample documents: the types of each field, and whether it was always
//! present.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

/// The values seen at one path of the documents.
#[derive(Default)]
pub struct Schema {
    types: BTreeSet<&'static str>,
    /// Number of objects seen.
    objects: usize,
    /// The fields of those, with the number of objects that had each.
    fields: BTreeMap<String, (usize, Schema)>,
    items: Option<Box<Schema>>,
}

impl Schema {
    pub fn add(&mut self, value: &Value) {
        self.types.insert(match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(n) if n.is_f64() => "number",
            Value::Number(_) => "integer",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        });
        match value {
            Value::Object(fields) => {
                self.objects += 1;
                for (name, value) in fields {
                    let (seen, schema) = self.fields.entry(name.clone()).or_default();
                    *seen += 1;
                    schema.add(value);
                }
            }
            Value::Array(items) => items.iter().for_each(|item| self.items.get_or_insert_default().add(item)),
            _ => {}
        }
    }

    /// Adds a possible value that no sample contains, at every path with this suffix.
    pub fn also(&mut self, ending: &str, value: &Value) {
        assert!(self.add_at("", ending, value) > 0, "no place ends with {ending}");
    }

    fn add_at(&mut self, place: &str, ending: &str, value: &Value) -> usize {
        let is_there = place.ends_with(ending);
        if is_there {
            self.add(value);
        }
        let of_fields: usize = self
            .fields
            .iter_mut()
            .map(|(name, (_, of))| of.add_at(&format!("{place}.{name}"), ending, value))
            .sum();
        let of_items = self.items.iter_mut().map(|items| items.add_at(&format!("{place}[]"), ending, value));
        usize::from(is_there) + of_fields + of_items.sum::<usize>()
    }

    /// As a JSON schema.
    pub fn document(&self) -> Value {
        let types: Vec<&str> = self.types.iter().copied().collect();
        // Only null was seen, so the real type is unknown.
        if types == ["null"] {
            return json!({});
        }
        let mut schema = json!({ "type": if let [one] = types[..] { json!(one) } else { json!(types) } });
        if self.objects > 0 {
            let always = self.fields.iter().filter(|(_, (seen, _))| *seen == self.objects);
            schema["required"] = always.map(|(name, _)| json!(name)).collect();
            schema["properties"] =
                self.fields.iter().map(|(name, (_, schema))| (name.clone(), schema.document())).collect();
        }
        if let Some(items) = &self.items {
            schema["items"] = items.document();
        }
        schema
    }

    /// The paths whose type the samples do not determine.
    pub fn unknown(&self, place: &str) -> Vec<String> {
        let is_unknown =
            self.types.iter().all(|t| *t == "null") || (self.types.contains("array") && self.items.is_none());
        let own = is_unknown.then(|| place.to_owned());
        let fields = self.fields.iter().flat_map(|(name, (_, of))| of.unknown(&format!("{place}.{name}")));
        let items = self.items.iter().flat_map(|items| items.unknown(&format!("{place}[]")));
        own.into_iter().chain(fields).chain(items).collect()
    }
}
