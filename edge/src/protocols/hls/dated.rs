//! A value that contains the date, kept for its second.
//!
//! In: the current second, and how to make the value. Out: the value of this second. Answers have a Date line (RFC
//! 9110, 6.6.1), so a ready one is made anew once a second and shared until then.

use parking_lot::RwLock;

/// The newest of something.
#[derive(Debug)]
pub(crate) struct Dated<T>(RwLock<Option<(u64, T)>>);

impl<T> Default for Dated<T> {
    fn default() -> Self {
        Self(RwLock::new(None))
    }
}

impl<T: Clone> Dated<T> {
    /// The value of `second`, made now if there is none.
    pub(crate) fn of<E>(&self, second: u64, make: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        let current = |newest: &Option<(u64, T)>| {
            newest.as_ref().filter(|(made, _)| *made == second).map(|(_, value)| value.clone())
        };
        if let Some(value) = current(&self.0.read()) {
            return Ok(value);
        }
        let mut newest = self.0.write();
        let value = current(&newest).map_or_else(make, Ok)?;
        *newest = Some((second, value.clone()));
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thing_is_made_once_a_second() {
        let dated = Dated::default();
        assert_eq!(dated.of(1, || Err::<u8, _>("no")), Err("no"));
        assert_eq!(dated.of(1, || Ok::<_, ()>(5)), Ok(5));
        assert_eq!(dated.of(1, || Err("kept")), Ok(5));
        assert_eq!(dated.of(2, || Ok::<_, ()>(6)), Ok(6));
    }
}
