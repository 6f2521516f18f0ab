package witnessd

import (
	"strings"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// problemSources are the parts of a node that report problems. They are added before the node runs. A source returns
// what it already knows, and waits for no disk or network.
type problemSources []func() []protocol.NodeProblem

func (s *problemSources) add(source func() []protocol.NodeProblem) { *s = append(*s, source) }

func (s *problemSources) list() (all []protocol.NodeProblem) {
	for _, source := range *s {
		all = append(all, source()...)
	}
	return all
}

func describeProblems(problems []protocol.NodeProblem) (all []*witnessv1.NodeProblem) {
	text := func(s string) string { return limits.TruncateText(strings.ToValidUTF8(s, "?")) }
	for _, p := range problems {
		all = append(all, &witnessv1.NodeProblem{
			Code: p.Code, Text: text(p.Text), Remedy: text(p.Remedy), Critical: p.Critical, Unreliable: p.Unreliable,
		})
	}
	return all
}

// certificateProblems reports files with which this node could not connect or start after its next restart.
func (n *Node) certificateProblems() (problems []protocol.NodeProblem) {
	kind := protocol.ProblemKind{Code: "certificate", Unreliable: true}
	const remedy = "restart no node, and correct those files (docs/guides/certificates.md)"
	if n.identity != nil && n.identity.Unusable() != nil { // the status has the cause, as certificate_trouble
		problems = append(problems, kind.With("has certificate files that would cut it off after a restart", remedy))
	}
	if n.signer == nil {
		return problems
	}
	if cause := n.signer.lastError.Load(); cause != nil {
		problems = append(problems, kind.With("would not start with its CA files: "+*cause, remedy))
	}
	return problems
}
