// Package copies looks after what lies beside a data directory when a new copy takes its place: copies that were
// replaced and are kept, and the memory of clones that came to nothing.
package copies
