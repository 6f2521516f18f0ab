// Package convert translates between the protobuf messages of the API and the witness's domain types. FromX builds a
// message from a domain value. ToX does the reverse, and validates or truncates what a peer has sent.
//
// Enums are converted by number. A test checks that the schema and package pair agree; zero means "unspecified" in
// both. Unknown numbers from a peer are refused.
package convert
