//! The calls that only a server makes: writes for a user, replies read within a budget, and membership of a cluster.

mod answer_size;
pub(crate) mod change_hold;
pub(crate) mod key_sizes;
pub(crate) mod listing;
pub(crate) mod long_listing;
pub(crate) mod member;
pub(crate) mod member_checks;
pub(crate) mod on_behalf;
pub(crate) mod server_handle;
pub(crate) mod space_use;
