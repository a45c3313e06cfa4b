//! The stored form of numbers and texts: LEB128, and a length before the bytes.

use model::leb128;

#[derive(Default)]
pub(crate) struct Writer(pub(crate) Vec<u8>);

pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl Writer {
    pub(crate) fn number(&mut self, number: u64) {
        leb128::put(&mut self.0, number);
    }

    pub(crate) fn text(&mut self, text: &str) {
        self.number(text.len() as u64);
        self.0.extend_from_slice(text.as_bytes());
    }

    pub(crate) fn list<T>(&mut self, items: &[T], mut write: impl FnMut(&mut Self, &T)) {
        self.number(items.len() as u64);
        for item in items {
            write(self, item);
        }
    }
}

impl Reader<'_> {
    pub(crate) fn number(&mut self) -> Option<u64> {
        leb128::take(&mut self.0)
    }

    /// A time in seconds or milliseconds, small enough for all arithmetic with it.
    pub(crate) fn time(&mut self) -> Option<u64> {
        self.number().filter(|it| *it < 1 << 50)
    }

    pub(crate) fn text(&mut self) -> Option<String> {
        let len = usize::try_from(self.number()?).ok()?;
        let bytes = self.0.split_off(..len)?;
        String::from_utf8(bytes.to_vec()).ok()
    }

    pub(crate) fn list<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        let mut items = Vec::new();
        for _ in 0..self.number()? {
            items.push(read(self)?);
        }
        Some(items)
    }
}
