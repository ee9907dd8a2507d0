//! The parts shared by all plots: the frame, the light and dark colours, and the list of logs.

pub(crate) const WIDTH: f64 = 520.0;

/// The logs that are shown: their name in the figures, in the picture, and their class in the style
/// sheet.
pub(crate) const SUBJECTS: [(&str, &str, &str); 5] = [
    ("seawall", "Seawall", "ours"),
    ("raft-engine", "raft-engine", "engine"),
    ("raft-engine, recycling", "raft-engine, recycling", "recycling"),
    ("okaywal", "okaywal", "okaywal"),
    ("device", "the bare device", "device"),
];

const STYLE: &str = "\
.paper{fill:#fff}text{fill:#1f2328}.faint{fill:#59636e}.grid{stroke:#d9dce1}\
.ours{color:#1f6fb2}.engine{color:#c2560c}.recycling{color:#e2a36f}.okaywal{color:#0a7d43}.device{color:#8a9099}\
.bar{fill:currentColor}.line{stroke:currentColor;fill:none;stroke-width:2.5}.line.device{stroke-dasharray:5 3}.point{fill:currentColor}\
@media(prefers-color-scheme:dark){.paper{fill:#0d1117}text{fill:#e6edf3}.faint{fill:#9aa4af}.grid{stroke:#3a3f47}\
.ours{color:#58a6ff}.engine{color:#f0883e}.recycling{color:#9a5a2c}.okaywal{color:#4cc38a}}";

/// A whole picture: a heading, a line below it, and what is drawn from 64 pixels down.
pub(crate) fn page(heading: &str, below: &str, height: f64, body: &str) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" width=\"{WIDTH}\" height=\"{height}\" \
         role=\"img\" font-family=\"system-ui, sans-serif\" font-size=\"14\">\n<title>{heading}</title>\n<style>{STYLE}</style>\n\
         <rect class=\"paper\" width=\"{WIDTH}\" height=\"{height}\" rx=\"8\"/>\n\
         <text x=\"16\" y=\"26\" font-size=\"16\" font-weight=\"bold\">{heading}</text>\n\
         <text x=\"16\" y=\"45\" class=\"faint\" font-size=\"13\">{below}</text>\n{body}</svg>\n"
    )
}
