package sqlserver

import (
	"fmt"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/supervisor"
)

func TestEditions(t *testing.T) {
	enterprise := Server{Edition: "Enterprise Edition (64-bit)", EngineEdition: 3, ProductVersion: "16.0.4185.3"}
	developer := Server{Edition: "Developer Edition (64-bit)", EngineEdition: 3, ProductVersion: "16.0.1000.6"}
	evaluation := Server{Edition: "Enterprise Evaluation Edition (64-bit)", EngineEdition: 3, ProductVersion: "16.0.1000.6"}
	standard := Server{Edition: "Standard Edition (64-bit)", EngineEdition: 2, ProductVersion: "16.0.4185.3"}
	web := Server{Edition: "Web Edition (64-bit)", EngineEdition: 2, ProductVersion: "16.0.4185.3"}
	older := Server{Edition: enterprise.Edition, EngineEdition: 3, ProductVersion: "15.0.4430.1"}
	for _, c := range []struct {
		primary, mirror Server
		want            string // code and NotReady
	}{
		{enterprise, developer, ""},
		{enterprise, evaluation, "edition_evaluation false"},
		{standard, web, "edition_unsupported true"},
		{enterprise, standard, "edition_differs true"},
		{standard, enterprise, "edition_differs false"},
		{enterprise, older, "version_differs true"},
		{older, enterprise, "version_differs false"},
	} {
		got := ""
		for _, w := range slices.Concat(EditionWarnings(c.mirror), CompareEditions(c.primary, c.mirror)) {
			got += fmt.Sprint(w.Code, " ", w.NotReady)
		}
		if got != c.want {
			t.Errorf("%+v and %+v: %q, want %q", c.primary, c.mirror, got, c.want)
		}
	}
}

func TestMissingRight(t *testing.T) {
	for _, c := range []struct {
		granted []string
		needed  []Right
		command string
	}{
		{[]string{"VIEW SERVER PERFORMANCE STATE"}, []Right{RightNone, RightServerState}, ""},
		{[]string{"VIEW SERVER STATE"}, []Right{RightServerState, RightGroup}, "GRANT ALTER ANY AVAILABILITY GROUP TO [a]]b]"},
		{[]string{"CONTROL SERVER"}, []Right{RightMirroring}, "ALTER SERVER ROLE [sysadmin] ADD MEMBER [a]]b]"},
	} {
		got := ""
		if err := missingRight("a]b", c.granted, c.needed); err != nil {
			got = supervisor.Promote.Failed("connect", err).Command
		}
		if got != c.command {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
