//! A value for each group of objects, by the number of the group ([`crate::objects::prefixes`]).

/// Groups have small numbers without gaps, so a list is enough.
#[derive(Clone, Debug, Default)]
pub struct ByGroup<T>(Vec<T>);

impl<T: Default> ByGroup<T> {
    pub fn get(&self, group: u32) -> Option<&T> {
        self.0.get(group as usize)
    }

    pub fn get_or_default(&mut self, group: u32) -> &mut T {
        let place = group as usize;
        if self.0.len() <= place {
            self.0.resize_with(place + 1, T::default);
        }
        &mut self.0[place]
    }

    /// Every group with its value.
    pub fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        (0..).zip(&self.0)
    }

    pub fn into_groups(self) -> impl Iterator<Item = (u32, T)> {
        (0..).zip(self.0)
    }

    pub fn map<U>(self, change: impl FnMut(T) -> U) -> ByGroup<U> {
        ByGroup(self.0.into_iter().map(change).collect())
    }

    /// Adds the value of each group to all larger groups around it. So it is enough to count an
    /// object in its smallest group.
    pub fn roll_up(&mut self, parent: impl Fn(u32) -> Option<u32>, add: impl Fn(&mut T, &T)) {
        // A group has a higher number than the group around it, so inner groups are added first.
        for group in (0..self.0.len()).rev() {
            let Some(parent) = u32::try_from(group).ok().and_then(&parent) else { continue };
            let own = std::mem::take(&mut self.0[group]);
            add(&mut self.0[parent as usize], &own);
            self.0[group] = own;
        }
    }
}
