package service

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// expectFixes compares each warning's code and command.
func expectFixes(t *testing.T, list []engine.Warning, want ...string) {
	t.Helper()
	var got []string
	for _, w := range list {
		got = append(got, strings.TrimSpace(w.Code+" "+w.Command))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got:\n%s\nwant:\n%s\nin %+v", strings.Join(got, "\n"), strings.Join(want, "\n"), list)
	}
}

type foreignService struct {
	Service
	text string
	err  error
}

func (s foreignService) RestartGate(context.Context) (string, error) { return s.text, s.err }

func TestStartWarningsAreNotReady(t *testing.T) {
	expectFixes(t, StartWarnings(t.Context(), foreignService{}))
	list := StartWarnings(t.Context(), foreignService{text: "cron starts it", err: errors.New("denied")})
	expectFixes(t, list, "service_started_by_other", "service_check_failed")
	list = append(list, engine.Warning{Code: "service_cluster_manager", Severity: engine.SeverityCritical, NotReady: true})
	for i, lowered := range Advisory(list) {
		if !list[i].NotReady || list[i].Severity != engine.SeverityCritical {
			t.Errorf("for mirroring: %+v", list[i])
		}
		if lowered.NotReady != (lowered.Code == "service_cluster_manager") {
			t.Errorf("for a group: %+v", lowered)
		}
	}
}

func TestWindowsWarnings(t *testing.T) {
	expectFixes(t, scmInstance{service: scmService{name: "MSSQL$A"}, dependents: []scmService{{name: "x"}}}.warnings())
	expectFixes(t, scmInstance{
		service: scmService{name: "MSSQL$A", automatic: true, recovers: true},
		dependents: []scmService{
			{name: "SQLAgent$A", automatic: true}, {name: "MSSQLLaunchpad$A", recovers: true}, {name: "App", triggered: true},
		},
		restartKey: `SOFTWARE\K`, clustered: true,
	}.warnings(),
		`service_starts_at_boot sc config "MSSQL$A" start= demand`,
		`service_restarts_on_failure sc failure "MSSQL$A" reset= 0 actions= ""`,
		`service_started_by_other sc config "SQLAgent$A" start= demand`,
		`service_started_by_other sc failure "MSSQLLaunchpad$A" reset= 0 actions= ""`,
		`service_started_by_other sc triggerinfo "App" delete`,
		`sql_agent_restarts_instance reg add "HKLM\SOFTWARE\K" /v RestartSQLServer /t REG_DWORD /d 0 /f`,
		`service_cluster_manager`)
	for service, want := range map[string]string{"mssqlserver": "SQLSERVERAGENT", "MSSQL$RTC": "SQLAgent$RTC", "x$y": ""} {
		if _, got := agentServiceName(service); got != want {
			t.Errorf("the Agent of %s is %q, want %q", service, got, want)
		}
	}
}
