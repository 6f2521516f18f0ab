// Package backup is the wire format in which a primary's agent streams a backup to its mirror over TLS: a Header frame,
// data frames, an empty frame, and a final frame with the sender's error, if any.
package backup
