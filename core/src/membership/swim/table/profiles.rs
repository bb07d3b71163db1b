//! Interning of profiles, the record fields that are usually equal for many members.

use alloc::vec::Vec;

use serde::Serialize;

use crate::wire::Profile;

/// The maximum number of shared profiles (sets of record fields that members have in common). It is small
/// because each new record is compared with all of them. Beyond the limit, each record stores its own copy.
const SHARED_MAX: usize = 32;

/// The shared profiles, numbered from 1.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Profiles {
    shared: Vec<SharedProfile>,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct SharedProfile {
    bytes: Vec<u8>,
    /// The number of records with this profile.
    references: u32,
}

impl Profiles {
    /// The profile with this number; `None` for 0.
    pub(super) fn get(&self, number: u8) -> Option<Profile<'_>> {
        let index = usize::from(number).checked_sub(1)?;
        Some(Profile::trusted(&self.shared[index].bytes))
    }

    /// Releases the profile number `before` and acquires a reference to `profile`. Returns its number, or 0
    /// if the limit is reached.
    pub(super) fn acquire(&mut self, before: u8, profile: Profile<'_>) -> u8 {
        if self.get(before) == Some(profile) {
            return before;
        }
        self.release(before);

        let len = profile.len();
        let is_match = |shared: &SharedProfile| {
            shared.references > 0 && shared.bytes.len() == len && Profile::trusted(&shared.bytes) == profile
        };
        let index = match self.shared.iter().position(is_match) {
            Some(index) => index,
            None => match self.add(profile) {
                Some(index) => index,
                None => return 0,
            },
        };

        self.shared[index].references += 1;
        u8::try_from(index + 1).expect("the number is at most SHARED_MAX")
    }

    fn add(&mut self, profile: Profile<'_>) -> Option<usize> {
        let index = match self.shared.iter().position(|shared| shared.references == 0) {
            Some(index) => index,
            None if self.shared.len() < SHARED_MAX => {
                self.shared.push(SharedProfile { bytes: Vec::new(), references: 0 });
                self.shared.len() - 1
            }
            None => return None,
        };

        let bytes = &mut self.shared[index].bytes;
        bytes.clear();
        profile.write(bytes);
        Some(index)
    }

    /// Releases one reference to a profile.
    pub(super) fn release(&mut self, number: u8) {
        if let Some(index) = usize::from(number).checked_sub(1) {
            self.shared[index].references -= 1;
        }
    }
}
