package convert

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// normalizeWarnings establishes the API's guarantees for warnings from any agent release: each has a code, a
// known severity and the host's name, and the most severe comes first.
func normalizeWarnings(e *witnessv1.EngineState, host string) {
	if e == nil {
		return
	}
	normalizeWarningList(e.GetWarnings(), host)
}

func normalizeWarningList(list []*witnessv1.Warning, host string) {
	for _, w := range list {
		w.Host = host
		if !validCode(w.GetCode()) {
			w.Code = "other"
		}
		if w.GetSeverity() != witnessv1.Severity_SEVERITY_NOTICE && w.GetSeverity() != witnessv1.Severity_SEVERITY_CRITICAL {
			w.Severity = witnessv1.Severity_SEVERITY_WARNING
		}
	}
	sortWarnings(list)
}

func sortWarnings(list []*witnessv1.Warning) {
	slices.SortStableFunc(list, func(a, b *witnessv1.Warning) int {
		return cmp.Compare(b.GetSeverity(), a.GetSeverity())
	})
}

// validCode keeps free text out of metric labels.
func validCode(code string) bool {
	for _, c := range code {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '_' {
			return false
		}
	}
	return code != "" && len(code) <= limits.NameBytes
}

// firstWarning returns the text of the most severe warning that matches; "" if none does.
func firstWarning(of interface{ GetWarnings() []*witnessv1.Warning }, matches func(*witnessv1.Warning) bool) string {
	for _, w := range of.GetWarnings() {
		if matches(w) {
			return cmp.Or(w.GetText(), w.GetCode())
		}
	}
	return ""
}

func blocksReconnect(w *witnessv1.Warning) bool { return w.GetCode() == "replication_login_refused" }

// needsFix reports whether a warning stops drills and automatic moves. setting_differs does not: it names every
// difference, however harmless, and one that would fail clients has a code of its own. Nor do unlogged tables and
// logical slots, which [pair.CheckLocalData] judges.
func needsFix(w *witnessv1.Warning) bool {
	return w.GetSeverity() != witnessv1.Severity_SEVERITY_NOTICE && !concernsRejoin(w) &&
		!protocol.IsSavedDataWarning(w.GetCode()) && w.GetCode() != "setting_differs" && !leavesTables(w) && !leavesSlots(w)
}

// concernsRejoin reports whether a warning comes from the dry run of a rewind or a clone. A standby that could not even
// log in also raises replication_login_refused.
func concernsRejoin(w *witnessv1.Warning) bool {
	return slices.Contains([]string{"rejoin_files", "rejoin_refused", "clone_source_unusable"}, w.GetCode())
}

func judgeDurability(e *witnessv1.EngineState) (findings protocol.DurabilityFindings) {
	for _, w := range e.GetWarnings() {
		findings.Add(w.GetCode(), isCritical(w), w.GetText())
	}
	return findings
}

// isCritical reports whether a warning endangers the next change of roles.
func isCritical(w *witnessv1.Warning) bool {
	return w.GetSeverity() == witnessv1.Severity_SEVERITY_CRITICAL && !protocol.IsSavedDataWarning(w.GetCode())
}

// needsAcceptance reports whether a switchover to a mirror with this warning needs accept_warnings.
func needsAcceptance(w *witnessv1.Warning) bool {
	return isCritical(w) && !onlySlowsCommits(w) && !lacksSlots(w)
}

// onlySlowsCommits reports whether a warning is about a sick link or CPU. Either may affect both hosts, and must not
// keep an operator from leaving the worse one.
func onlySlowsCommits(w *witnessv1.Warning) bool {
	return w.GetCode() == "link_lossy" || w.GetCode() == "cpu_steal"
}

// failsBeyondTimeout reports whether a warning fails a check for a reason that a sick disk does not explain.
func failsBeyondTimeout(w *witnessv1.Warning) bool {
	return (w.GetNotReady() || w.GetBlocksSwitchover()) && !protocol.IsDiskSymptom(w.GetCode())
}

// showDuplicate adds a duplicate host to the host's state, and also as a warning so that clients display it.
func showDuplicate(m *witnessv1.HostState, d pair.Duplicate) {
	m.Duplicate = &witnessv1.DuplicateHost{Address: d.Address, IncumbentAddress: d.Incumbent}
	if m.GetReport().GetEngine() == nil {
		return
	}
	m.Report = proto.CloneOf(m.GetReport()) // the original is shared with the leader's watch
	addWarning(m.GetReport().GetEngine(), &witnessv1.Warning{
		Code: "duplicate_host", Severity: witnessv1.Severity_SEVERITY_WARNING, Host: m.GetHost(),
		Text:   d.Describe(pair.HostID(m.GetHost())),
		Remedy: "switch the copy off, or disable its agent",
	})
}

// addWarning puts a normalized warning before the others of its severity. Unless it is a notice, it also goes into the
// single text in EngineState.warning.
func addWarning(e *witnessv1.EngineState, w *witnessv1.Warning) {
	if e == nil {
		return
	}
	e.Warnings = slices.Insert(e.Warnings, 0, w)
	sortWarnings(e.GetWarnings())
	if w.GetSeverity() != witnessv1.Severity_SEVERITY_NOTICE {
		e.Warning = strings.TrimSuffix(w.GetText()+"; "+e.GetWarning(), "; ")
		e.OnlyKept = false
	}
}
