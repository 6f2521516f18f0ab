// Package protocol defines the values that agents, witness and screens exchange, and the rules for reading them.
// It is pure. Package wire converts these values to and from their messages.
package protocol
