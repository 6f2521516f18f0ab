package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/conformance"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/transcript"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/transcripttest"
	"github.com/witnessd/witnessd/test/need"
)

// watcher is an output that keeps the text and calls a function for each line.
type watcher struct {
	strings.Builder
	also   io.Writer
	onLine func(string)
}

func (w *watcher) Write(line []byte) (int, error) {
	w.WriteString(string(line))
	if w.onLine != nil {
		w.onLine(string(line))
	}
	return w.also.Write(line)
}

func watchOutput(o *conformance.Options, onLine func(string)) *watcher {
	w := &watcher{also: o.Output, onLine: onLine}
	o.Output = w
	return w
}

// listContents lists what the instances hold, and the backup files.
func listContents(t *testing.T, o conformance.Options) []string {
	t.Helper()
	// the fake uses this name for every backup.
	backups, err := filepath.Glob(filepath.Join(o.Servers[0].BackupDir, "*.bak"))
	if err != nil {
		t.Fatal(err)
	}
	all := backups
	for _, s := range o.Servers {
		config := o.Login
		config.Listen = s.Address
		client := sqlserver.NewClient(config, s.Address)
		defer client.Close()
		for _, query := range []tsql.Statement{
			tsql.Databases(), tsql.Groups(), tsql.Logins(), tsql.Endpoints(), tsql.MasterKey(),
			tsql.Certificates(),
		} {
			rows, err := client.Admin(context.WithoutCancel(t.Context()), query)
			if err != nil {
				t.Fatal(err)
			}
			for _, row := range rows {
				all = append(all, fmt.Sprint(s.Address, row))
			}
		}
	}
	return all
}

func requireContents(t *testing.T, o conformance.Options, want []string) {
	t.Helper()
	if got := listContents(t, o); !slices.Equal(got, want) {
		t.Errorf("the instances hold\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// mustPass runs the checks, requires that all pass and that nothing is left, and returns the transcript.
func mustPass(t *testing.T, o conformance.Options) transcript.Transcript {
	t.Helper()
	before := listContents(t, o)
	output := watchOutput(&o, nil)
	report, err := conformance.Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	for _, result := range report.Results {
		if result.Verdict != conformance.Pass {
			t.Errorf("%s %s: %s", result.Verdict, result.Check, result.Detail)
		}
	}
	requireContents(t, o, before)
	if !report.Fake || !strings.Contains(output.String(), "NOT A REAL SQL SERVER") {
		t.Error("the output does not say that the server is the fake")
	}
	raw, err := os.ReadFile(report.Transcript)
	if err != nil {
		t.Fatal(err)
	}
	// Generated passwords start with Wc9-.
	for _, secret := range []string{transcripttest.Password, "Wc9-"} {
		if strings.Contains(string(raw)+output.String(), secret) {
			t.Errorf("the transcript or the output contains %s", secret)
		}
	}
	recorded, err := transcript.Load(report.Transcript)
	if err != nil || recorded.Source != transcript.SourceFake {
		t.Fatalf("transcript: source %q, error %v", recorded.Source, err)
	}
	return recorded
}

// statementShape replaces the names, addresses and numbers in a statement.
func statementShape(statement string) string {
	return regexp.MustCompile(`\[[^]]*\]|'TCP[^']*'|= \d+\)`).ReplaceAllString(statement, "?")
}

// requireAnswers compares the answers in a transcript with the fake's switches.
func requireAnswers(t *testing.T, recorded transcript.Transcript, behavior model.Behavior) {
	t.Helper()
	for name, found := range recorded.Behavior {
		if want := reflect.ValueOf(behavior).FieldByName(name); fmt.Sprint(want) != fmt.Sprint(found) {
			t.Errorf("%s was found to be %v, want %v", name, found, want)
		}
	}
}

// passInParts divides the checks among several sets of instances, to save time. The parts are parallel subtests,
// so that -parallel limits them: the fakes' leases run in real time, and lapse if too many fakes share a CPU.
func passInParts(t *testing.T, fake sqlservertest.Options, parts ...[]string) (sent map[string]bool) {
	t.Helper()
	sent, answered := map[string]bool{}, map[string]any{}
	var mu sync.Mutex
	t.Run("parts", func(t *testing.T) {
		for i, part := range append(parts, nil) {
			t.Run(fmt.Sprint(i+1), func(t *testing.T) {
				t.Parallel()
				o, _ := transcripttest.Start(t, 3, fake)
				o.Only, o.Skip = part, slices.Concat(parts[:i]...)
				recorded := mustPass(t, o)
				requireAnswers(t, recorded, fake.Behavior)
				mu.Lock()
				defer mu.Unlock()
				maps.Copy(answered, recorded.Behavior)
				for _, e := range recorded.Entries {
					if e.Error == nil {
						sent[statementShape(e.Text)] = true
					}
				}
			})
		}
	})
	if len(answered) == 0 {
		t.Error("no open question was answered")
	}
	return sent
}

var parts = [][]string{
	{"mirroring/rescue", "mirroring/lost-host"}, {"mirroring"}, {"groups/lease-timing"},
	{"groups/write-lease", "groups/lease-lapse", "groups/lease-unit", "groups/lease-restart"},
	{"groups/statements", "groups/hold", "groups/switchover", "groups/failover", "groups/fence", "groups/rights"},
}

func TestPassesAndSendsEveryStatement(t *testing.T) {
	need.Time(t)
	t.Parallel()
	sent := passInParts(t, sqlservertest.Options{}, parts...)
	for _, s := range sqlserver.Statements() {
		// The variant without delayed durability is sent only to SQL Server 2012, which the fake does not model.
		for2012 := strings.HasSuffix(s.Text(), "FROM sys.databases") && !strings.Contains(s.Text(), "delayed_durability")
		if !sent[statementShape(s.Text())] && !for2012 {
			t.Errorf("no check has successfully sent %s", s.Text())
		}
	}
}

func TestPassesWithTheOtherAnswers(t *testing.T) {
	need.Time(t)
	t.Parallel()
	var fake sqlservertest.Options
	for _, field := range reflect.VisibleFields(reflect.TypeOf(fake.Behavior)) {
		if field.Type.Kind() == reflect.Bool {
			reflect.ValueOf(&fake.Behavior).Elem().FieldByName(field.Name).SetBool(true)
		}
	}
	fake.Behavior.ForcedSequenceSkew, fake.Behavior.ReconnectDelay = 1, 200*time.Millisecond
	fake.Behavior.ConfigOnlyForbidsRequired = false // it would hide RecoveryNeedsSecondaries
	passInParts(t, fake, parts...)
}

func TestPassesWithoutARequiredCount(t *testing.T) {
	t.Parallel()
	var fake sqlservertest.Options
	fake.Behavior.ConfigOnlyForbidsRequired = true
	o, _ := transcripttest.Start(t, 3, fake)
	o.Only = []string{"groups/configuration-replica", "groups/lost-secondary", "groups/hold", "groups/stale-secondary"}
	requireAnswers(t, mustPass(t, o), fake.Behavior)
}

func TestPassesOnOtherEditionsAndVersions(t *testing.T) {
	t.Parallel()
	for name, fake := range map[string]sqlservertest.Options{
		"Standard": {Edition: "Standard"}, "2017": {Version: "14.0.3485.1"}, "Windows": {Platform: "Windows"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, _ := transcripttest.Start(t, 3, fake)
			o.Only = []string{"mirroring/errors", "groups/statements", "groups/switchover"}
			mustPass(t, o)
		})
	}
}

func TestFailsWhenTheServerMisbehaves(t *testing.T) {
	t.Parallel()
	type fakes = []*sqlservertest.Instance
	for _, c := range []struct {
		name, check, want string
		plant             func(*testing.T, *conformance.Options, fakes)
	}{
		{
			name: "forced while connected", check: "mirroring/errors", want: "FORCE_SERVICE while connected was accepted",
			plant: func(_ *testing.T, _ *conformance.Options, f fakes) {
				f[1].Knobs().FailNext("witness_conformance_db1", model.ForceService, nil)
			},
		},
		{
			name: "commits do not wait", check: "mirroring/silent-cut", want: "did not wait for the timeout",
			plant: func(_ *testing.T, o *conformance.Options, f fakes) {
				cut := o.Cut
				o.Cut = func(ctx context.Context) error {
					defer f[0].Knobs().Reset(o.Servers[1].Endpoint)
					return cut(ctx)
				}
			},
		},
		{
			name: "a row is lost", check: "mirroring/failover", want: "acknowledged rows of witness_conformance_db1 are lost",
			plant: func(t *testing.T, o *conformance.Options, f fakes) {
				// The principal commits alone for a moment, while the mirror still believes that it is synchronized.
				o.Servers[0].Kill = func(ctx context.Context) error {
					defer f[0].Crash()
					f[0].Knobs().Cut(o.Servers[1].Endpoint, true, true)
					rows := func() int {
						values, _ := f[0].Model().Select("witness_conformance_db1", "t")
						return len(values)
					}
					before := rows()
					sqlservertest.Eventually(t, "a commit without the mirror", func() (bool, string) { return rows() > before+2, "" })
					return nil
				}
			},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			o, instances := transcripttest.Start(t, 3, sqlservertest.Options{})
			o.Only = []string{c.check, "groups/statements"}
			c.plant(t, &o, instances)
			before := listContents(t, o)
			report, err := conformance.Run(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			if got := report.Results[0]; got.Verdict != conformance.Fail || !strings.Contains(got.Detail, c.want) {
				t.Errorf("got %+v, want a failure with %q", got, c.want)
			}
			if got := report.Results[1]; got.Verdict != conformance.Pass {
				t.Errorf("the next check suffered from the failure: %+v", got)
			}
			requireContents(t, o, before)
		})
	}
}

func TestFailsWhenRenewalsFail(t *testing.T) {
	t.Parallel()
	o, instances := transcripttest.Start(t, 3, sqlservertest.Options{})
	o.Only = []string{"groups/lease-timing"}
	watchOutput(&o, func(line string) {
		if strings.Contains(line, "under the short write lease") {
			for range 600 { // for longer than the lease
				instances[0].Knobs().FailNext("witness_conformance_ag1", model.Verb(model.GroupLease), nil)
				time.Sleep(5 * time.Millisecond)
			}
		}
	})
	report, err := conformance.Run(t.Context(), o)
	if err != nil || !strings.Contains(report.Results[0].Detail, "refused a write") {
		t.Errorf("got %+v, %v, want a refused write", report.Results, err)
	}
}

func TestRefuses(t *testing.T) {
	t.Parallel()
	type fakes = []*sqlservertest.Instance
	for want, prepare := range map[string]func(*testing.T, *conformance.Options, fakes){
		"database [sales]": func(t *testing.T, _ *conformance.Options, f fakes) { f[2].Exec(t, "CREATE DATABASE sales") },
		"database [witness_conformance_notes]": func(t *testing.T, _ *conformance.Options, f fakes) {
			// A leftover on another instance stays too.
			f[0].Exec(t, "CREATE DATABASE witness_conformance_db1")
			f[1].Exec(t, "CREATE DATABASE witness_conformance_notes")
		},
		"has the mirroring endpoint": func(t *testing.T, o *conformance.Options, _ fakes) {
			o.Servers[1].Address = sqlservertest.Start(t, sqlservertest.Options{Login: "sa:" + transcripttest.Password}).Address()
		},
		"the witness of the mirrored database [payroll]": func(t *testing.T, o *conformance.Options, _ fakes) {
			start := func() *sqlservertest.Instance {
				return sqlservertest.Start(t, sqlservertest.Options{Login: "sa:" + transcripttest.Password, Ping: o.Second})
			}
			witness := start()
			sqlservertest.Mirror(t, []string{"payroll"}, start(), start(), witness, 0)
			o.Servers[2].Address = witness.Address()
		},
		"2016 or later": func(t *testing.T, o *conformance.Options, _ fakes) {
			old, _ := transcripttest.Start(t, 1, sqlservertest.Options{Version: "12.0.6024.0"})
			o.Servers[1] = old.Servers[0]
		},
		"has no mirroring endpoint": func(_ *testing.T, o *conformance.Options, _ fakes) { o.ExistingEndpoints = true },
		"are both called":           func(_ *testing.T, o *conformance.Options, _ fakes) { o.Servers[2].Address = o.Servers[0].Address },
		"no check is called":        func(_ *testing.T, o *conformance.Options, _ fakes) { o.Only = []string{"mirror"} },
		"leave no check":            func(_ *testing.T, o *conformance.Options, _ fakes) { o.Skip = []string{"mirroring", "groups"} },
		"writable directory":        func(_ *testing.T, o *conformance.Options, _ fakes) { o.Transcript = filepath.Join(o.Transcript, "x") },
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			o, instances := transcripttest.Start(t, 3, sqlservertest.Options{})
			prepare(t, &o, instances)
			before := listContents(t, o)
			if _, err := conformance.Run(t.Context(), o); !errors.Is(err, conformance.ErrRefused) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want a refusal with %q", err, want)
			}
			requireContents(t, o, before)
		})
	}
}

func TestWhatCannotRunIsNotAPass(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		check, want string
		fake        sqlservertest.Options
		remove      func(*conformance.Options)
	}{
		{check: "groups/hold", want: "third --server", remove: func(o *conformance.Options) { o.Servers = o.Servers[:2] }},
		{check: "mirroring/rescue", want: "third --server", remove: func(o *conformance.Options) { o.Servers = o.Servers[:2] }},
		{check: "mirroring/failover", want: "--start-command", remove: func(o *conformance.Options) { o.Servers[0].Start = nil }},
		{check: "mirroring/hold", want: "--backup-dir", remove: func(o *conformance.Options) { o.Servers[1].BackupDir = "" }},
		{check: "mirroring/silent-cut", want: "--cut-command", remove: func(o *conformance.Options) { o.Cut, o.Heal = nil, nil }},
		{check: "groups/hold", want: "MSSQL_ENABLE_HADR", fake: sqlservertest.Options{NoHADR: true}},
		{check: "groups/write-lease", want: "2019", fake: sqlservertest.Options{Version: "14.0.3485.1"}},
		{check: "groups/contained", want: "Enterprise", fake: sqlservertest.Options{Edition: "Standard"}},
	} {
		o, _ := transcripttest.Start(t, 3, c.fake)
		if o.Only = []string{c.check}; c.remove != nil {
			c.remove(&o)
		}
		report, err := conformance.Run(t.Context(), o)
		if err != nil || report.Count(conformance.NotRun) != 1 || !strings.Contains(report.Results[0].Detail, c.want) {
			t.Errorf("%s: got %+v, %v; want NOT RUN with %q", c.check, report.Results, err, c.want)
		}
	}
}

func TestCleansUpAfterAnInterrupt(t *testing.T) {
	t.Parallel()
	for _, check := range []string{"mirroring/failover", "groups/failover"} {
		t.Run(check, func(t *testing.T) {
			t.Parallel()
			o, instances := transcripttest.Start(t, 3, sqlservertest.Options{})
			instances[1].Exec(t, "CREATE MASTER KEY ENCRYPTION BY PASSWORD = N'Not-ours-to-drop-1'")
			before := listContents(t, o)
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			o.Only = []string{check, "groups/rights"}
			o.Servers[0].Kill = func(context.Context) error {
				instances[0].Crash()
				interrupt()
				return nil
			}
			report, err := conformance.Run(ctx, o)
			if err == nil || err.Error() != "interrupted" || report.Count(conformance.NotRun) != 2 {
				t.Errorf("got %+v, %v; want two checks not run and an interrupt", report.Results, err)
			}
			requireContents(t, o, before)
		})
	}
}

// A cleanup that cannot reach the instances leaves what a killed run leaves.
func TestReportsLeftoversAndRemovesThemNextTime(t *testing.T) {
	t.Parallel()
	for _, check := range []string{"mirroring/rights", "groups/rights"} {
		t.Run(check, func(t *testing.T) {
			t.Parallel()
			o, instances := transcripttest.Start(t, 3, sqlservertest.Options{})
			before := listContents(t, o)
			o.Only = []string{check}
			first := o
			watchOutput(&first, func(line string) {
				if strings.Contains(line, "cleaning up") {
					instances[0].Crash()
				}
			})
			_, err := conformance.Run(t.Context(), first)
			for _, want := range []string{"cleanup failed", "DROP ENDPOINT [witness_conformance_endpoint]", "DROP DATABASE IF EXISTS [witness_conformance_db1]"} {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want an error with %q", err, want)
				}
			}
			instances[0].Restart(t)
			if report, err := conformance.Run(t.Context(), o); err != nil || report.Count(conformance.Pass) != 1 {
				t.Errorf("the next run: %+v, %v", report.Results, err)
			}
			requireContents(t, o, before)
		})
	}
}

func TestGetsPastARefusedRoleChange(t *testing.T) {
	t.Parallel()
	o, instances := transcripttest.Start(t, 3, sqlservertest.Options{})
	o.Only = []string{"groups/configuration-replica-restart"}
	start := o.Servers[2].Start
	o.Servers[2].Start = func(ctx context.Context) error {
		defer func() { instances[2].Knobs().RefuseSecondary(false) }()
		return start(ctx)
	}
	if answer := mustPass(t, o).Checks[0].Answer; !strings.Contains(answer, "error 41104") {
		t.Errorf("the answer does not mention the refusal: %s", answer)
	}
}

func TestKeepsExistingEndpoints(t *testing.T) {
	t.Parallel()
	o, _ := transcripttest.Start(t, 2, sqlservertest.Options{})
	for i := range o.Servers {
		prepared := sqlservertest.Start(t, sqlservertest.Options{Login: "sa:" + transcripttest.Password, Ping: o.Second, BackupDir: o.Servers[0].BackupDir})
		o.Servers[i].Address, o.Servers[i].Endpoint = prepared.Address(), strings.TrimPrefix(prepared.Endpoint(), "TCP://")
	}
	o.ExistingEndpoints, o.Only = true, []string{"mirroring/closed-link"}
	mustPass(t, o)
}
