//! Uses every public item that `sternpost::server` has released; written by `generate`.

const _: () = { use sternpost::server::SpaceUse as Named; };
const _: () = { use sternpost::server::LossCause as Named; };
const _: () = { use sternpost::server::DataLimit as Named; };
