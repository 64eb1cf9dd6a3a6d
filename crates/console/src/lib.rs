//! The files of the web console. `dist/` is built from `web/` and committed, so that building Atoll needs no Node.js.

#![forbid(unsafe_code)]

/// URL path, content type and content of each file.
pub static FILES: [(&str, &str, &[u8]); 4] = [
    ("/console/", "text/html; charset=utf-8", include_bytes!("../dist/index.html")),
    ("/console/app.js", "text/javascript; charset=utf-8", include_bytes!("../dist/app.js")),
    ("/console/app.css", "text/css; charset=utf-8", include_bytes!("../dist/app.css")),
    ("/console/NOTICES.txt", "text/plain; charset=utf-8", include_bytes!("../dist/NOTICES.txt")),
];
