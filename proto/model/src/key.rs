//! Keys that are unique in the whole cluster.

use crate::name::{AppName, DEFAULT_INSTANCE, InstanceName, NameError, StreamName, VhostName};

const RENDITIONS_VHOST: &str = "_renditions_";

/// An application instance: `chat/room1`. The fields are ordered by how well they distinguish
/// instances, since maps compare them all the time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{app}/{instance}")]
pub struct AppInstance {
    /// The instance.
    pub instance: InstanceName,
    /// The application.
    pub app: AppName,
    /// The virtual host.
    pub vhost: VhostName,
}

impl AppInstance {
    /// The instance at `path`: the first segment is the application, all others its instance.
    /// Slashes at the ends and double slashes do not count.
    ///
    /// # Errors
    /// The reason why the path is refused.
    pub fn at_path(vhost: VhostName, path: &str) -> Result<Self, NameError> {
        let mut segments = segments(path);
        let app = AppName::new(segments.next().unwrap_or_default())?;
        let instance = segments.collect::<Vec<_>>().join("/");
        let instance = if instance.is_empty() {
            InstanceName::default_instance()
        } else {
            InstanceName::new(&instance)?
        };
        Ok(Self {
            instance,
            app,
            vhost,
        })
    }
}

/// A stream: `live/_definst_/a`, `live/room1/a`.
///
/// Clients split the path of an address into application and stream name at different places. So
/// the whole path identifies a stream, and its key has one [form](Self::at_path), wherever the
/// client split it. `at` is not the instance that the client is connected to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{at}/{name}")]
pub struct StreamKey {
    /// The application, and the instance that the path names.
    pub at: AppInstance,
    /// Its published name.
    pub name: StreamName,
}

impl StreamKey {
    /// The key of the stream at `path`, the application included. The cut is that of FFmpeg, and
    /// of most players with it:
    ///
    /// | path | application | instance | name |
    /// |---|---|---|---|
    /// | `live/a` | `live` | `_definst_` | `a` |
    /// | `live/room1/a` | `live` | `room1` | `a` |
    /// | `live/room1/a/b` | `live` | `room1` | `a/b` |
    ///
    /// `_definst_` behind the application is the same as nothing. So are slashes at the ends and
    /// double slashes. If the name would be too long, the instance takes as many more segments
    /// as it must.
    ///
    /// # Errors
    /// Says what is wrong with the path. It is `Empty` if there is nothing behind the
    /// application.
    pub fn at_path(vhost: VhostName, path: &str) -> Result<Self, NameError> {
        let mut segments = segments(path);
        let app = AppName::new(segments.next().unwrap_or_default())?;
        let first = segments.next().ok_or(NameError::Empty)?;
        // The usual path, `app/name`, needs no vector.
        let mut rest: &[&str] = match segments.next() {
            None => &[first],
            Some(second) => &[first, second]
                .into_iter()
                .chain(segments)
                .collect::<Vec<_>>(),
        };
        while let [DEFAULT_INSTANCE, behind @ ..] = rest
            && !behind.is_empty()
        {
            rest = behind;
        }
        let (instance, name) = match rest {
            [] => return Err(NameError::Empty),
            [name] => (InstanceName::default_instance(), StreamName::new(name)?),
            [_, ..] => cut(rest)?,
        };
        Ok(Self {
            at: AppInstance {
                instance,
                app,
                vhost,
            },
            name,
        })
    }

    /// The key of one of this stream's renditions, such as `live/a@720p`. Renditions are in a virtual host of their own,
    /// which no client can name, so only a grant for the source opens them.
    ///
    /// # Errors
    /// The name becomes too long, or `name` has characters that no name may have.
    pub fn rendition(&self, name: &str) -> Result<Self, NameError> {
        Ok(Self {
            at: AppInstance {
                vhost: VhostName::new(RENDITIONS_VHOST)?,
                ..self.at.clone()
            },
            name: StreamName::new(&format!("{}@{name}", self.name))?,
        })
    }

    /// A key that has no publisher at any time: no client can name a rendition, and no job makes one with this name.
    #[must_use]
    pub fn never_published() -> &'static Self {
        static KEY: std::sync::LazyLock<StreamKey> = std::sync::LazyLock::new(|| {
            let source = StreamKey::at_path(VhostName::default_vhost(), "selvage/nothing");
            let key = source.ok().and_then(|it| it.rendition("not.made").ok());
            key.unwrap_or_else(|| unreachable!("the names are valid"))
        });
        &KEY
    }

    /// Whether it is the key of a [rendition](Self::rendition).
    #[must_use]
    pub fn is_rendition(&self) -> bool {
        self.at.vhost.as_str() == RENDITIONS_VHOST
    }

    /// The stream that it is a [rendition](Self::rendition) of, or else itself.
    #[must_use]
    pub fn source(&self) -> Self {
        let split = self.name.as_str().rsplit_once('@');
        let name = split.filter(|_| self.is_rendition());
        match name.and_then(|(name, _)| StreamName::new(name).ok()) {
            Some(name) => Self {
                at: AppInstance {
                    vhost: VhostName::default_vhost(),
                    ..self.at.clone()
                },
                name,
            },
            None => self.clone(),
        }
    }

    /// The key in its one form. Logs from before 0.3.0 have paths that are split where the clients split them.
    #[must_use]
    pub fn canonical(self) -> Self {
        let is_usual = self.at.instance.as_str() == DEFAULT_INSTANCE;
        if is_usual && !self.name.as_str().contains('/') {
            return self;
        }
        // Every key has such a form: its path was split before, and both parts had room.
        Self::at_path(self.at.vhost.clone(), &self.to_string()).unwrap_or(self)
    }

    /// The key that a percent-encoded path means, such as `vod/my%20film`; `None` if there is no other.
    #[must_use]
    pub fn decoded(&self) -> Option<Self> {
        let path = self.path();
        let decoded = crate::url::decode_strict(&path)?;
        let key = Self::at_path(self.at.vhost.clone(), &decoded).ok()?;
        (key != *self).then_some(key)
    }

    /// All keys that earlier releases may have made of this path, one for each split; this one is
    /// among them.
    pub fn cuts(&self) -> impl Iterator<Item = Self> {
        let usual = self.at.instance.as_str() == DEFAULT_INSTANCE;
        let name = self.name.as_str();
        let rest = if usual {
            name.to_owned()
        } else {
            format!("{}/{name}", self.at.instance)
        };
        let places: Vec<usize> = rest.match_indices('/').map(|(place, _)| place).collect();
        let whole = (InstanceName::default_instance(), StreamName::new(&rest));
        let cut = places.into_iter().filter_map(move |place| {
            let instance = InstanceName::new(rest.get(..place)?).ok()?;
            Some((instance, StreamName::new(rest.get(place + 1..)?)))
        });
        let (app, vhost) = (self.at.app.clone(), self.at.vhost.clone());
        std::iter::once(whole)
            .chain(cut)
            .filter_map(move |(instance, name)| {
                Some(Self {
                    at: AppInstance {
                        instance,
                        app: app.clone(),
                        vhost: vhost.clone(),
                    },
                    name: name.ok()?,
                })
            })
    }

    /// Its path, as people write it: `live/a`, without `_definst_`.
    #[must_use]
    pub fn path(&self) -> String {
        let Self { at, name } = self;
        if at.instance.as_str() == DEFAULT_INSTANCE {
            format!("{}/{name}", at.app)
        } else {
            self.to_string()
        }
    }

    /// Whether `text` names this stream: its path, with or without `_definst_`.
    #[must_use]
    pub fn is_called(&self, text: &str) -> bool {
        Self::at_path(self.at.vhost.clone(), text).is_ok_and(|key| key == *self)
    }
}

fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|segment| !segment.is_empty())
}

/// An instance of one segment, or of as many as leave a name that is not too long.
fn cut(rest: &[&str]) -> Result<(InstanceName, StreamName), NameError> {
    let mut wrong = NameError::Empty;
    for place in 1..rest.len() {
        let (instance, name) = rest.split_at(place);
        match StreamName::new(&name.join("/")) {
            Ok(name) => return Ok((InstanceName::new(&instance.join("/"))?, name)),
            Err(why @ NameError::TooLong { .. }) => wrong = why,
            Err(why) => return Err(why),
        }
    }
    Err(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(path: &str) -> Result<String, NameError> {
        StreamKey::at_path(VhostName::default_vhost(), path).map(|key| key.to_string())
    }

    fn key(app: &str, instance: &str, name: &str) -> StreamKey {
        StreamKey {
            at: AppInstance {
                vhost: VhostName::default_vhost(),
                app: AppName::new(app).unwrap(),
                instance: InstanceName::new(instance).unwrap(),
            },
            name: StreamName::new(name).unwrap(),
        }
    }

    #[test]
    fn a_path_has_one_key() {
        assert_eq!(at("live/a").unwrap(), "live/_definst_/a");
        assert_eq!(at("live/room1/a").unwrap(), "live/room1/a");
        for usual in [
            "live/_definst_/a",
            "/live//a/",
            "live/_definst_/_definst_/a",
        ] {
            assert_eq!(at(usual).unwrap(), "live/_definst_/a", "{usual}");
        }
        let cuts = [
            ("_definst_", "room1/a/b"),
            ("room1", "a/b"),
            ("room1/a", "b"),
            ("_definst_/room1", "a/b"),
        ];
        for (instance, name) in cuts {
            let one = key("live", instance, name).canonical();
            assert_eq!(one, key("live", "room1", "a/b"), "{instance} {name}");
            assert_eq!(one.clone().canonical(), one);
        }
        // Keys of two parts, which most are, do not change.
        let usual = key("live", "_definst_", "a");
        assert_eq!(usual.clone().canonical(), usual);
        let odd = key("live", "_definst_", "_definst_");
        assert_eq!(odd.clone().canonical(), odd);
    }

    #[test]
    fn all_cuts_of_a_path_are_known() {
        let cuts = |key: StreamKey| -> Vec<String> {
            let show = |key: StreamKey| format!("{} {}", key.at.instance, key.name);
            key.cuts().map(show).collect()
        };
        assert_eq!(cuts(key("live", "_definst_", "a")), ["_definst_ a"]);
        let all = ["_definst_ x/y/a", "x y/a", "x/y a"];
        assert_eq!(cuts(key("live", "x", "y/a")), all);
        assert_eq!(cuts(key("live", "_definst_", "x/y/a")), all);
        // A text that is too long for a name cannot match.
        let long = "x".repeat(250);
        assert_eq!(
            cuts(key("live", "room", &format!("{long}/a"))),
            [format!("room {long}/a"), format!("room/{long} a")]
        );
    }

    #[test]
    fn an_invalid_path_of_a_stream_is_refused() {
        for none in ["", "/", "live", "live/"] {
            assert_eq!(at(none), Err(NameError::Empty), "{none}");
        }
        assert_eq!(at("live/../a"), Err(NameError::BadSegment));
        assert_eq!(at("live/a/.."), Err(NameError::BadSegment));
        assert_eq!(at("live/a\n"), Err(NameError::BadCharacter('\n')));
    }

    #[test]
    fn every_key_that_earlier_releases_made_has_its_form() {
        let long = |bytes: usize| "x".repeat(bytes);
        // Both parts have their greatest length: only one split is left.
        let widest = key("live", &long(255), &long(255));
        assert_eq!(widest.clone().canonical(), widest);
        let (a, b) = (long(100), long(100));
        let one = key("live", &format!("{a}/{b}"), &format!("{a}/{b}"));
        let other = key("live", &a, &format!("{b}/{a}"));
        let same = StreamKey::at_path(VhostName::default_vhost(), &one.to_string()).unwrap();
        assert_eq!(one.canonical(), same);
        assert_eq!(same, key("live", &format!("{a}/{b}"), &format!("{a}/{b}")));
        assert_eq!(other.clone().canonical(), other);
        let name = long(256);
        let wrong = NameError::TooLong { len: 256, max: 255 };
        assert_eq!(at(&format!("live/{name}")), Err(wrong.clone()));
        assert_eq!(at(&format!("live/room1/{name}")), Err(wrong));
    }

    #[test]
    fn operators_write_a_path_as_they_like() {
        let usual = key("live", "_definst_", "a");
        assert!(usual.is_called("live/a") && usual.is_called("live/_definst_/a"));
        assert!(usual.is_called("/live/a") && !usual.is_called("live/b"));
        let deep = key("live", "room1", "a");
        assert!(deep.is_called("live/room1/a") && deep.is_called("live/_definst_/room1/a"));
        assert!(!deep.is_called("live/a") && !deep.is_called("room1/a"));
    }

    #[test]
    fn encoded_paths_mean_plain_ones() {
        let decoded = |path: &str| {
            let key = StreamKey::at_path(VhostName::default_vhost(), path).unwrap();
            key.decoded().map(|key| key.path())
        };
        assert_eq!(
            decoded("vod/a%20b%2FZo%C3%AB").as_deref(),
            Some("vod/a b/Zoë")
        );
        assert_eq!(
            decoded("vod/%2Fetc%2Ffilm").as_deref(),
            Some("vod/etc/film")
        );
        for other in [
            "vod/a",
            "vod/100%",
            "vod/a%2",
            "vod/a%zz",
            "vod/a%00",
            "vod/%2e%2e/a",
            "vod/%ff",
        ] {
            assert_eq!(decoded(other), None, "{other}");
        }
    }
}
