//! Rotation and pixel aspect ratio of a video track, with the precedence that FFmpeg gives to the boxes.

use remux::mp4::boxes::u32_at;
use segment::Presentation;

/// ISO/IEC 14496-12, 6.2.2: numbers with 16 bits of fraction, and 30 in the last column.
type Matrix = [i32; 9];

const ONE: i32 = 1 << 16;
const IDENTITY: Matrix = [ONE, 0, 0, 0, ONE, 0, 0, 0, 1 << 30];

/// What the headers of the movie and of a track say.
pub(super) struct Display {
    matrix: Option<Matrix>,
    /// Width and height before the matrix is applied.
    size: (u32, u32),
}

impl Display {
    /// Reads the contents of `mvhd` and `tkhd`.
    pub(super) fn read(movie: &[u8], track: &[u8]) -> Self {
        let longer = |header: &[u8]| if header.first() == Some(&1) { 12 } else { 0 };
        let at = 40 + longer(track);
        let both = product(&matrix(track, at), &matrix(movie, 36 + longer(movie)));
        let whole = |at| u32_at(track, at).unwrap_or_default() >> 16;
        Self {
            // A shift alone moves the only video track nowhere.
            matrix: Some(both).filter(|it| corner(it) != corner(&IDENTITY)),
            size: (whole(at + 36), whole(at + 40)),
        }
    }

    /// How frames of this size are shown, if their description has this `pasp`.
    pub(super) fn presentation(
        &self,
        (width, height): (u16, u16),
        pasp: Option<&[u8]>,
    ) -> Presentation {
        // Even square pixels are stated: the codec may say otherwise.
        let stated = pasp.and_then(|pasp| ratio(u32_at(pasp, 0)?, u32_at(pasp, 4)?));
        // A matrix that stretches says the ratio itself.
        let is_stretched = self.matrix.is_some_and(|matrix| {
            let [a, b, c, d] = corner(&matrix).map(f64::from);
            (a.hypot(c) / b.hypot(d) - 1.0).abs() > 0.01
        });
        let implied = ratio(
            self.size.0 * u32::from(height),
            self.size.1 * u32::from(width),
        );
        let aspect = stated.or(implied.filter(|it| !is_stretched && *it != [1, 1]));
        Presentation {
            matrix: self.matrix,
            aspect,
        }
    }
}

/// The part of a matrix that rotates, flips and scales.
const fn corner(matrix: &Matrix) -> [i32; 4] {
    [matrix[0], matrix[1], matrix[3], matrix[4]]
}

/// The matrix at this offset. Some writers fill it with zeros, which would show nothing.
fn matrix(header: &[u8], at: usize) -> Matrix {
    let number = |index| {
        u32_at(header, at + 4 * index)
            .unwrap_or_default()
            .cast_signed()
    };
    let matrix = std::array::from_fn(number);
    let [a, b, c, d] = corner(&matrix).map(i64::from);
    if a * d == b * c { IDENTITY } else { matrix }
}

fn product(first: &Matrix, second: &Matrix) -> Matrix {
    std::array::from_fn(|index| {
        let (row, column) = (index / 3, index % 3);
        let term = |(at, fraction): (usize, u32)| {
            (i64::from(first[3 * row + at]) * i64::from(second[3 * at + column])) >> fraction
        };
        let sum: i64 = [(0, 16), (1, 16), (2, 30)].map(term).iter().sum();
        i32::try_from(sum).unwrap_or_default()
    })
}

/// The fraction in its lowest terms; `None` unless both numbers are positive.
fn ratio(above: u32, below: u32) -> Option<[i32; 2]> {
    let (mut divisor, mut rest) = (above, below);
    while rest != 0 {
        (divisor, rest) = (rest, divisor % rest);
    }
    let reduced = |number: u32| {
        i32::try_from(number.checked_div(divisor)?)
            .ok()
            .filter(|it| *it > 0)
    };
    Some([reduced(above)?, reduced(below)?])
}
