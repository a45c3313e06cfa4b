//! Converts between frames and the containers of other protocols: MPEG-TS, fragmented MP4 and elementary streams.
