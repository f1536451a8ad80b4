//! Pages keep text as text.

use maud::html;
use tidelog_html::{Asset, Page, escape_block};

#[test]
fn inline_assets_are_verbatim_and_the_title_is_text() {
    let page = Page::new("<b>\u{202e}").style(Asset::Inline("a > b {}")).script(Asset::Inline("1 < 2"));
    let document = page.render(html! {});
    assert!(document.contains(r"<title>&lt;b&gt;\u202e</title>"), "{document}");
    assert!(document.contains(r#"<style>a > b {}</style><script type="module">1 < 2</script>"#), "{document}");
}

#[test]
fn block_keeps_only_line_feeds_and_tabs() {
    assert_eq!(escape_block("a\r\n\n\tb\0"), "a\\r\n\n\tb\\u0000");
}
