// Package teamscope has the gRPC metadata with which a user who is limited by labels accepts that a call covers only
// the team's pairs. Earlier releases denied those calls, and their clients would take a filtered list of campaigns for
// the complete one. The metadata is no security boundary: the certificate's labels decide what a user may do.
package teamscope

import (
	"context"
	"slices"

	"google.golang.org/grpc/metadata"
)

const key, value = "witness-scope", "own-pairs"

// Header is the metadata as it is shown to users.
const Header = key + ": " + value

// Accept returns a context whose calls carry the metadata.
func Accept(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, key, value)
}

// IsAccepted reports whether an incoming call carries the metadata.
func IsAccepted(ctx context.Context) bool {
	return slices.Contains(metadata.ValueFromIncomingContext(ctx, key), value)
}
