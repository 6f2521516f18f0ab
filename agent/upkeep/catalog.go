package upkeep

import (
	"context"
	"errors"

	"github.com/witnessd/witnessd/agent/engine"
)

// ReadCatalog passes a partner's request to the engine of the pair that the two hosts share.
func (x *Comparer) ReadCatalog(ctx context.Context, partner, pair string, request []byte) ([]byte, error) {
	shared, _ := x.findShared(partner, pair)
	reader, ok := shared.(engine.CatalogReader)
	if !ok {
		return nil, errors.New("it has no instance in that pair whose catalog can be compared")
	}
	return reader.ReadCatalog(ctx, request)
}
