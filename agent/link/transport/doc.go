// Package transport holds what witness sessions and partner links share: gRPC connections, backoff, error
// classification, message limits and conversions.
package transport
