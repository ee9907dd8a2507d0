//! Runs the body of the fuzz target `archive_manifests` on seeded inputs.

#[path = "../fuzz/mod.rs"]
mod fuzz;

use seawall::io::sim::Rng;

#[test]
fn edited_manifests_never_cause_a_panic() {
    let mut rng = Rng::new(4);
    assert!((0..3).all(|archive| fuzz::archive_manifests(&[archive])), "an intact archive is restored");
    let restored =
        (0..400).filter(|n| fuzz::archive_manifests(&crate::world::noise(&mut rng, 6 + n % 3 * 5)));
    assert!((20..380).contains(&restored.count()), "the edits must be neither all fatal nor all harmless");
}
