//! `seawall archive list`.

use seawall_archive::moments;
use serde_json::json;

use super::location::Location;
use super::print::{point, point_json};
use crate::exit_status::Health;
use crate::failure::Failure;
use crate::output::{Format, say};

pub(super) fn run(location: &Location, format: Format) -> Result<Health, Failure> {
    let store = &*location.open()?;
    let points = moments(store)?;
    if format == Format::Json {
        say!("{:#}", json!({ "moments": points.into_iter().map(point_json).collect::<Vec<_>>() }));
    } else if points.is_empty() {
        say!("{}", location.why_empty(store));
    } else {
        points.into_iter().for_each(|saved| say!("{}", point(saved)));
    }
    Ok(Health::Good)
}
