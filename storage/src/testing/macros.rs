//! Points at which tests can make the product fail. Without the feature `failpoints` all of them are empty.

/// `failpoint!(Name)`: a test may panic or sleep here. `failpoint!(Name, Err)`: a test may also inject an error; the
/// enclosing function then returns the second argument applied to that error.
#[cfg(feature = "failpoints")]
macro_rules! failpoint {
    ($name:ident) => {
        drop($crate::testing::failpoints::pass($crate::testing::failpoints::Point::$name))
    };
    ($name:ident, $refuse:expr) => {
        if let Some(error) = $crate::testing::failpoints::pass($crate::testing::failpoints::Point::$name) {
            return ($refuse)(error);
        }
    };
}

#[cfg(not(feature = "failpoints"))]
macro_rules! failpoint {
    ($($what:tt)*) => {};
}

/// `small!(LIMIT, 3)`: the limit, or 3 where tests want everything to be small.
#[cfg(feature = "failpoints")]
macro_rules! small {
    ($limit:expr, $small:expr) => {
        if $crate::testing::failpoints::is_small() { $small } else { $limit }
    };
}

#[cfg(not(feature = "failpoints"))]
macro_rules! small {
    ($limit:expr, $small:expr) => {
        $limit
    };
}

/// `inherit!(work)`: the work of a new thread, in the scope of the one that starts it.
#[cfg(feature = "failpoints")]
macro_rules! inherit {
    ($work:expr) => {
        $crate::testing::failpoints::inherit($work)
    };
}

#[cfg(not(feature = "failpoints"))]
macro_rules! inherit {
    ($work:expr) => {
        $work
    };
}

/// `visited!(1)`: this thread has read so many rows of the database file, or entries of a memtable. Only the crate's
/// own tests count them.
macro_rules! visited {
    ($rows:expr) => {
        #[cfg(test)]
        $crate::testing::visits::add($rows);
    };
}
