//! The files of the web UI, which are compiled into the program as they are written.

pub(super) struct Asset {
    path: &'static str,
    pub(super) media_type: &'static str,
    pub(super) text: &'static str,
}

/// Files of the folder `page`, each under its own path.
macro_rules! files {
    ($media_type:literal: $($name:literal),+) => {
        &[$(Asset { path: concat!("/page/", $name), media_type: $media_type, text: include_str!(concat!("page/", $name)) }),+]
    };
}

const INDEX: &Asset =
    &Asset { path: "/", media_type: "text/html; charset=utf-8", text: include_str!("page/index.html") };
const STYLES: &[Asset] = files!("text/css; charset=utf-8": "explorer.css", "frame.css", "panels.css", "theme.css");
const SCRIPTS: &[Asset] = files!("text/javascript; charset=utf-8":
    "activity.js", "api.js", "changes.js", "charts.js", "detail.js", "diff.js", "dom.js", "explorer.js", "export.js",
    "format.js", "header.js", "keyboard.js", "levels.js", "main.js", "members.js", "namespaces.js", "overview.js",
    "panel.js", "reach.js", "restore.js", "route.js", "syntax.js", "timeline.js", "top.js", "tree.js", "widgets.js"
);

pub(super) fn find(path: &str) -> Option<&'static Asset> {
    STYLES.iter().chain(SCRIPTS).chain([INDEX]).find(|asset| asset.path == path)
}
