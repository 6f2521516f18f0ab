package oldtext

import "strings"

// Version returns the version to display for the one that a node or an agent reports. Releases before 0.4.0 did not
// know their number. They report "unreleased (COMMIT)", or "v0.0.0-TIME-COMMIT" after go install.
func Version(reported string) string {
	source, ok := strings.CutPrefix(reported, "unreleased (")
	if strings.HasPrefix(reported, "v0.0.0-") {
		source = reported[strings.LastIndex(reported, "-")+1:] + ")"
		ok = true
	}
	if !ok {
		return reported
	}
	release := "pre-0.4.0"
	switch {
	case strings.HasPrefix(source, "a9c8f813028e"):
		release = "v0.1.0"
	case strings.HasPrefix(source, "99bc98961d94"):
		release = "v0.2.0"
	case strings.HasPrefix(source, "a78fe27b1edc"):
		release = "v0.3.0"
	}
	return release + " (" + source
}
