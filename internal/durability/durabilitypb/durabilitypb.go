// Package durabilitypb applies package durability to the API's warnings.
package durabilitypb

import (
	"github.com/witnessd/witnessd/internal/durability"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// ToFindings returns what warnings say about acknowledged rows.
func ToFindings(warnings []*witnessv1.Warning) (findings durability.Findings) {
	for _, w := range warnings {
		findings.Add(w.GetCode(), w.GetSeverity() == witnessv1.Severity_SEVERITY_CRITICAL, w.GetText())
	}
	return findings
}
