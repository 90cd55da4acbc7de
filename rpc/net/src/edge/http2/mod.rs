//! Our own HTTP/2 code, which stands between the socket and the library `h2`.
//!
//! `reader.rs` follows a connection's frames once. It gives headers to `authority.rs` and DATA frames to `small_frames.rs`, and
//! reports its counts to `unread_bodies.rs` and `connection_memory.rs`. `writer.rs` follows the output.
//!
//! This code relies on the following behaviour of h2 0.4.21, as hyper sets it up. The tests are in `edge/tests/`, and those marked
//! "server" in `tests/process/server/entrances/`.
//!
//! | `h2` | so | test |
//! |---|---|---|
//! | resets a call with an invalid or empty `:authority` | `authority.rs` is needed until `h2` accepts both | `h2_resets_a_call_over_its_authority` |
//! | accepts a call without `:authority`, and a repeated header | an empty value is left out, and a filler takes its bytes | `calls_are_answered_whatever_their_authority` |
//! | refuses a frame above 16,384 bytes, a PUSH_PROMISE, and any other frame within a block of headers | the reader passes those unchecked | `h2_refuses_what_the_reader_does_not_check` |
//! | refuses a table of headers above 4,096 bytes | 128 bits describe the table | the same |
//! | closes a connection whose unread DATA frames below 256 bytes exceed half the window, at up to 256 bytes each | frames are merged, and bodies drained | `h2_allows_small_frames_for_half_its_window` |
//! | does not count the last frame of a stream | neither does the reader | the same |
//! | closes a connection at its 101st empty DATA frame, whatever its padding | the reader drops them, and the writer reopens the windows | `empty_data_frames_end_no_connection` |
//! | discards a small frame of a reset stream, and counts it as unread for ever unless it ends the stream | the reader marks it as the last | `messages_behind_refusals_end_no_connection` |
//! | remembers twice as many reset streams as may be open, or 8,192 if no limit is advertised | the default advertises none | `h2_remembers_a_bounded_number_of_reset_streams` |
//! | remembers them for 5 s, in a table that never shrinks | the peak is charged | `reset_streams_count_against_the_memory` (server) |
//! | stops counting a frame when its body yields it | draining lowers the count | `stalled_streams_keep_all_their_tiny_messages_in_order` |
//! | reads few bytes at a time, and hands over all requests before it waits for more | a pause comes in time, and finds every body | `a_burst_that_cannot_be_merged_keeps_its_connection` |
//! | buffers little more of a block of headers than its bytes | those bytes are charged | `unfinished_heads_after_a_login_count_against_the_memory` (server) |
//! | buffers little more of an unread body than its bytes | those bytes are charged | `requests_behind_unread_replies_count_against_the_memory` (server) |
//! | fails a debug assertion if a connection closes while a reset waits behind unsent data | `early_replies.rs` holds the reply's end back | `a_client_that_leaves_during_an_early_reply_stops_no_server` in `tests/manual/library/` |
//! | is started only after the preface, so no SETTINGS frame leaves earlier | a ban closes the connection in time | `a_banned_client_gets_no_settings` |

mod authority;
mod ban;
mod early_replies;
mod frame_head;
#[cfg(any(test, fuzzing))]
pub mod fuzz_tests;
mod reader;
pub(super) mod reset_streams;
mod small_frames;
#[cfg(test)]
mod tests;
mod unread_bodies;
mod writer;

pub use ban::Http2Ban;
pub(super) use reader::{FrameCounts, FrameReader};
pub(super) use unread_bodies::UnreadBodies;
