package link

import (
	"context"

	"github.com/witnessd/witnessd/agent/link/internal/wire"
	"github.com/witnessd/witnessd/agent/link/partner"
	"github.com/witnessd/witnessd/proto/identity"
)

// Partners has moved.
//
// Deprecated: Use [partner.Partners].
type Partners = partner.Partners

// PartnerOptions has moved.
//
// Deprecated: Use [partner.Options].
type PartnerOptions = partner.Options

// Description has moved.
//
// Deprecated: Use [partner.Description].
type Description = partner.Description

// MaxDescription has moved.
//
// Deprecated: Use [partner.MaxDescription].
const MaxDescription = partner.MaxDescription

// TurnedStranger has moved.
//
// Deprecated: Use [partner.TurnedStranger].
const TurnedStranger = partner.TurnedStranger

// TurnedLinks has moved.
//
// Deprecated: Use [partner.TurnedLinks].
const TurnedLinks = partner.TurnedLinks

// TurnedRequests has moved.
//
// Deprecated: Use [partner.TurnedRequests].
const TurnedRequests = partner.TurnedRequests

// NewPartners has moved.
//
// Deprecated: Use [partner.NewPartners].
func NewPartners(o PartnerOptions) *Partners { return partner.NewPartners(o) }

// TurnedAway has moved.
//
// Deprecated: Use [partner.TurnedAway].
func TurnedAway() []string { return partner.TurnedAway() }

// Describe has moved.
//
// Deprecated: Use [partner.Describe].
func Describe(
	ctx context.Context, endpoint string, dial wire.DialFunc, who *identity.Keeper, accept identity.Accept, pair string,
) (Description, error) {
	return partner.Describe(ctx, endpoint, dial, who, accept, pair)
}

// Greet is the former name of [CheckTLS].
//
// Deprecated: use [CheckTLS].
func Greet(
	ctx context.Context, endpoint string, dial wire.DialFunc, who *identity.Keeper, accept identity.Accept,
) (serves bool, do string, err error) {
	return CheckTLS(ctx, endpoint, dial, who, accept)
}
