package wire

import (
	"context"
	"slices"

	"google.golang.org/grpc/metadata"
)

// This file has the gRPC metadata with which a user who is limited by labels accepts that a call covers only
// the team's pairs. Earlier releases denied those calls, and their clients would take a filtered list of campaigns for
// the complete one. The metadata is no security boundary: the certificate's labels decide what a user may do.

const key, value = "witness-scope", "own-pairs"

// TeamScopeHeader is the metadata as it is shown to users.
const TeamScopeHeader = key + ": " + value

// AcceptTeamScope returns a context whose calls carry the metadata.
func AcceptTeamScope(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, key, value)
}

// IsTeamScopeAccepted reports whether an incoming call carries the metadata.
func IsTeamScopeAccepted(ctx context.Context) bool {
	return slices.Contains(metadata.ValueFromIncomingContext(ctx, key), value)
}
