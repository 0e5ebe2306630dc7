//! Elements that keep their numbers when others are removed.

use coterie_base::allocator::defragment::Defragment;

use super::chunked::Chunked;

/// Number of places that one search for a vacant one looks at.
const SEARCHED_MAX: usize = 64;

/// A vector with vacant places. They are found by a search that goes round, so they need no list.
pub struct Numbered<E> {
    places: Chunked<Option<E>>,
    length: usize,
    /// Place at which the last search ended.
    searched: usize,
}

impl<E> Numbered<E> {
    pub fn new() -> Self {
        Numbered {
            places: Chunked::default(),
            length: 0,
            searched: 0,
        }
    }

    pub fn len(&self) -> usize {
        self.length
    }

    /// Returns the number of places, vacant ones included.
    pub fn places(&self) -> usize {
        self.places.len()
    }

    /// Returns the elements in this many places at the end.
    pub(crate) fn last_places(&self, count: usize) -> impl Iterator<Item = &E> + Clone {
        (self.places().saturating_sub(count)..self.places()).filter_map(|number| self.get(number))
    }

    pub fn allocated_bytes(&self) -> usize {
        self.places.allocated_bytes()
    }

    pub fn get(&self, number: usize) -> Option<&E> {
        self.places.get(number)?.as_ref()
    }

    /// Returns the address of a place, without reading it.
    pub fn address(&self, number: usize) -> *const u8 {
        let place = self.places.get(number);
        place.map_or(std::ptr::null(), |place| std::ptr::from_ref(place).cast())
    }

    pub fn get_mut(&mut self, number: usize) -> Option<&mut E> {
        self.places.get_mut(number)?.as_mut()
    }

    /// Returns a number for [`Numbered::put`]: a vacant one if that is soon found, else the one after the highest.
    pub(crate) fn vacancy(&mut self) -> usize {
        let end = self.places.len();
        if end - self.length > end / 8 {
            for _ in 0..SEARCHED_MAX {
                self.searched = if self.searched + 1 < end {
                    self.searched + 1
                } else {
                    0
                };
                if self.get(self.searched).is_none() {
                    return self.searched;
                }
            }
        }
        end
    }

    pub fn put(&mut self, number: usize, element: E) {
        self.length += 1;
        match self.places.get_mut(number) {
            Some(place) => *place = Some(element),
            None => self.places.push(Some(element)),
        }
    }

    pub fn take(&mut self, number: usize) -> Option<E> {
        let element = self.places.get_mut(number)?.take()?;
        self.length -= 1;
        Some(element)
    }

    /// Drops the last place. If an element has to leave it first, returns its number and a vacant one instead.
    pub fn shrink(&mut self) -> Option<(usize, usize)> {
        let last = self.places.len().checked_sub(1)?;
        if self.get(last).is_none() {
            self.places.swap_remove(last);
            return None;
        }
        // An element that moves to a high number would soon move again.
        if self.searched > last / 2 {
            self.searched = last;
        }
        let vacant = self.vacancy();
        (vacant < last).then_some((last, vacant))
    }

    /// Whether more than three quarters of the places are vacant.
    pub fn is_sparse(&self) -> bool {
        self.places.len() > 4 * self.length
    }

    pub fn iter(&self) -> impl Iterator<Item = &E> {
        self.places.iter().flatten()
    }

    pub(crate) fn into_elements(self) -> impl Iterator<Item = E> {
        self.places.into_elements().flatten()
    }
}

coterie_base::defragment_fields!([E: Defragment] Numbered<E>: places);
