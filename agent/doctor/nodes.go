package doctor

import (
	"context"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/identity"
)

// checkNodes contacts the configured witness nodes and those that the agent has learned.
func (h host) checkNodes(ctx context.Context, who *identity.Keeper) []Finding {
	path := link.KnownNodesFile(h.config.StateDir)
	known, err := link.LoadKnownNodes(path)
	var found []Finding
	if err != nil {
		found = append(found, Finding{Check: "learned witness nodes"}.withWarning(err.Error(),
			"check that witness.endpoints is up to date; the agent rewrites the file when it reaches the witness"))
	}
	configured := h.config.Witness.Endpoints
	for _, e := range configured {
		f := checkPeer(ctx, "witness "+e, e, who, identity.Only(identity.Node))
		if f.Do == remedyStart && len(known.Learned) > 0 && !slices.Contains(known.Learned, e) {
			f.Do = "if that node was replaced, set witness.endpoints to " + strings.Join(known.Learned, ", ") +
				", which the agent has learned and uses (" + path + "); otherwise " + remedyStart
		}
		if f.Do == remedyRemove && len(known.Learned) > 0 && !slices.Contains(known.Learned, e) {
			f.Do += "; the current nodes are " + strings.Join(known.Learned, ", ")
		}
		found = append(found, f)
	}
	for _, e := range known.Learned {
		if !slices.Contains(configured, e) {
			found = append(found, checkPeer(ctx, "witness "+e+" (learned)", e, who, identity.Only(identity.Node)))
		}
	}
	return found
}
