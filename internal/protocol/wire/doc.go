// Package wire converts the values of package protocol and its neighbors to and from their messages, for both agent
// and witness.
package wire
