package version

import (
	"runtime/debug"
	"testing"
)

func TestBuild(t *testing.T) {
	const commit = "e239f7dfc1dd042319da23b5769f04c6701dec68"
	release := "v" + number()
	for _, tt := range []struct {
		name, version, commit, modified string
		want                            string
	}{
		{"a tag", "v1.2.3", commit, "false", "v1.2.3 (e239f7dfc1dd)"},
		{"a tag, and changes since", "v1.2.3+dirty", commit, "true", "v1.2.3 (e239f7dfc1dd, modified)"},
		{"a commit without a tag", "v1.2.4-0.20261218180527-e239f7dfc1dd", commit, "false", release + " (e239f7dfc1dd)"},
		{"changes since a commit", "v0.0.0-20261218180527-e239f7dfc1dd+dirty", commit, "true",
			release + " (e239f7dfc1dd, modified)"},
		{"an older compiler", "(devel)", commit, "true", release + " (e239f7dfc1dd, modified)"},
		{"go install of a release", "v1.2.3", "", "", "v1.2.3"},
		{"go install of a commit", "v0.0.0-20261218180527-e239f7dfc1dd", "", "", release + " (e239f7dfc1dd)"},
		{"an archive of the source", "(devel)", "", "", release + " (commit unknown)"},
		{"a test", "", "", "", release + " (commit unknown)"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			info := &debug.BuildInfo{Main: debug.Module{Version: tt.version}}
			if tt.commit != "" {
				info.Settings = []debug.BuildSetting{
					{Key: "vcs.revision", Value: tt.commit}, {Key: "vcs.modified", Value: tt.modified},
				}
			}
			if got := fromBuildInfo(info).String(); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
