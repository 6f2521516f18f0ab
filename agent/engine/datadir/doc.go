// Package datadir manages the files next to a data directory: saved copies that a clone replaced, and the history
// of failed clones.
package datadir
