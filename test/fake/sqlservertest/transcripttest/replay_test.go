package transcripttest_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/transcript"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/transcripttest"
)

var folder = flag.String("transcripts", os.Getenv("WITNESSD_TRANSCRIPTS"),
	"absolute path of a folder of transcripts to replay (default $WITNESSD_TRANSCRIPTS)")

// TestReplayFolder replays every transcript in testdata/transcripts and in the folder that -transcripts names. Each
// takes as long as its recording did. Without any, it tests only itself, on a recording of the fake.
func TestReplayFolder(t *testing.T) {
	t.Parallel()
	paths := transcriptsIn(t, filepath.Join("testdata", "transcripts"))
	if *folder != "" {
		more := transcriptsIn(t, *folder)
		if len(more) == 0 {
			t.Fatalf("%s has no *.json file", *folder)
		}
		paths = append(paths, more...)
	}
	if len(paths) == 0 {
		t.Log("no transcript of a real server has been contributed; replaying one of the fake")
		path, err := recordMirroring(t).Save(filepath.Join(t.TempDir(), "mirroring.json"))
		if err != nil {
			t.Fatal(err)
		}
		if paths = transcriptsIn(t, filepath.Dir(path)); len(paths) != 1 {
			t.Fatalf("found %q, want %s", paths, path)
		}
	}
	for _, path := range paths {
		t.Run(filepath.Base(path), func(t *testing.T) {
			t.Parallel()
			for _, d := range replayFile(t, path, transcripttest.Options{Limit: 20}) {
				t.Error(d)
			}
		})
	}
}

func transcriptsIn(t *testing.T, folder string) (paths []string) {
	files, err := os.ReadDir(folder)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if strings.EqualFold(filepath.Ext(file.Name()), ".json") {
			paths = append(paths, filepath.Join(folder, file.Name()))
		}
	}
	return paths
}

func replayFile(t *testing.T, path string, o transcripttest.Options) []transcripttest.Difference {
	t.Helper()
	recorded, err := transcript.Load(path)
	if err != nil {
		t.Fatal(err)
	}
	o.Fake.Dir, o.Fake.Ping = t.TempDir(), cmp.Or(o.Fake.Ping, ping)
	differences, err := transcripttest.Replay(t.Context(), recorded, o)
	if err != nil {
		t.Error(err)
	}
	return differences
}

const ping = 20 * time.Millisecond

// recordMirroring records a session of two fakes: its setup, a refused command, a failover, a crash and a restart.
func recordMirroring(t *testing.T) transcript.Transcript {
	recorder, ctx := transcript.NewRecorder(), t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cfg := sqlserver.Default()
	cfg.User, cfg.PasswordFile, cfg.Recorder = "sa", filepath.Join(t.TempDir(), "password"), recorder
	must(nil, os.WriteFile(cfg.PasswordFile, []byte("fake"), 0o600))
	start := func() (*sqlservertest.Instance, *sqlserver.Client) {
		fake := sqlservertest.Start(t, sqlservertest.Options{Ping: ping})
		client := sqlserver.NewClient(cfg, fake.Address())
		t.Cleanup(func() { _ = client.Close() })
		must(recorder.AddInstance(ctx, client, fake.Endpoint()))
		must(client.Started(ctx))
		return fake, client
	}
	await := func(c *sqlserver.Client, role, state string) {
		sqlservertest.Eventually(t, role+" "+state, func() (bool, string) {
			rows, _ := c.Mirroring(ctx)
			return len(rows) == 1 && rows[0].Role == role && rows[0].State == state &&
				(role == sqlserver.RoleMirror || rows[0].DatabaseState == sqlserver.DatabaseOnline), "another state"
		})
	}
	fakeA, a := start()
	fakeB, b := start()

	recorder.Step("setup")
	must(a.Admin(ctx, tsql.CreateLogin("agent", "S3cret-of-the-test", nil)))
	must(a.Admin(ctx, tsql.CreateDatabase("app")))
	must(a.Admin(ctx, tsql.CreateTable("app", "t")))
	must(b.Admin(ctx, tsql.SetPartner("app", fakeA.Endpoint())))
	must(a.Admin(ctx, tsql.SetPartner("app", fakeB.Endpoint())))
	await(a, sqlserver.RolePrincipal, sqlserver.StateSynchronized)
	await(b, sqlserver.RoleMirror, sqlserver.StateSynchronized)
	must(a.Admin(ctx, tsql.Insert("app", "t", "first")))

	recorder.Step("failover")
	if err := b.Exec(ctx, sqlserver.PartnerFailover("app")); sqlserver.NumberOf(err) != 1470 {
		t.Fatalf("a failover on the mirror: %v", err)
	}
	must(nil, a.Exec(ctx, sqlserver.PartnerFailover("app")))
	await(b, sqlserver.RolePrincipal, sqlserver.StateSynchronized)
	must(b.Admin(ctx, tsql.Select("app", "t")))

	recorder.Step("restart")
	fakeA.Crash()
	recorder.Event(a.Address(), transcript.EventKill)
	await(b, sqlserver.RolePrincipal, sqlserver.StateDisconnected)
	fakeA.Restart(t)
	recorder.Event(a.Address(), transcript.EventStart)
	await(a, sqlserver.RoleMirror, sqlserver.StateSynchronized)
	sqlservertest.Eventually(t, "the start time", func() (bool, string) {
		_, err := a.Started(ctx)
		return err == nil, "no answer"
	})
	return recorder.Transcript()
}

// lastEntry returns the last entry of a step whose text contains a word.
func lastEntry(t *testing.T, in transcript.Transcript, step, word string) *transcript.Entry {
	for n, e := range slices.Backward(in.Entries) {
		if e.Step == step && strings.Contains(e.Text, word) {
			return &in.Entries[n]
		}
	}
	t.Fatalf("step %q has no %s", step, word)
	return nil
}

// cell returns a column's value in an entry's first row.
func cell(e *transcript.Entry, column string) *string {
	result := e.Results[0]
	return result.Rows[0][slices.IndexFunc(result.Columns, func(c transcript.Column) bool { return c.Name == column })]
}

// TestReplayFindsPlantedDifferences: a recording of the fake replays without a difference, also under other addresses,
// and each change to it is found.
func TestReplayFindsPlantedDifferences(t *testing.T) {
	t.Parallel()
	recorded := recordMirroring(t)
	text, err := json.Marshal(recorded)
	if err != nil || strings.Contains(string(text), "S3cret") {
		t.Fatalf("the transcript holds a password, or: %v", err)
	}
	// As on real hosts, both endpoints have the same port.
	elsewhere := strings.NewReplacer(recorded.Instances[0].Endpoint, "TCP://one.invalid:5022",
		recorded.Instances[1].Endpoint, "TCP://two.invalid:5022").Replace(string(text))
	const session = "sys.database_mirroring "
	for name, c := range map[string]struct {
		plant func(transcript.Transcript)
		want  string
	}{
		"nothing": {func(transcript.Transcript) {}, ""},
		"error number": {func(in transcript.Transcript) {
			n := slices.IndexFunc(in.Entries, func(e transcript.Entry) bool { return e.Error != nil && !e.IsQuery() })
			in.Entries[n].Error.Numbers = []int32{1404}
		}, "recorded error 1404"},
		"refusal": {func(in transcript.Transcript) {
			lastEntry(t, in, "setup", "INSERT").Error = &transcript.Error{Numbers: []int32{988}}
		}, "the fake gives success"},
		"column type": {func(in transcript.Transcript) {
			lastEntry(t, in, "setup", session).Results[0].Columns[0].Type = "INT"
		}, "of type INT, the fake gives"},
		"state": {func(in transcript.Transcript) {
			*cell(lastEntry(t, in, "failover", session), "mirroring_state_desc") = "SUSPENDED"
		}, `recorded mirroring_state_desc = "SUSPENDED", the fake gives "SYNCHRONIZED"`},
		"GUID": {func(in transcript.Transcript) {
			*cell(lastEntry(t, in, "restart", session), "mirroring_guid") = "00112233-4455-6677-8899-AABBCCDDEEFF"
		}, "recorded mirroring_guid"},
		"lost row": {func(in transcript.Transcript) {
			lastEntry(t, in, "failover", "SELECT v").Results[0].Rows = nil
		}, `rows that were not recorded, first ("first")`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var planted transcript.Transcript
			if err := json.Unmarshal([]byte(elsewhere), &planted); err != nil {
				t.Fatal(err)
			}
			c.plant(planted)
			path, err := planted.Save(filepath.Join(t.TempDir(), "mirroring.json"))
			if err != nil {
				t.Fatal(err)
			}
			// The wait for a planted difference always times out, so it is short; a slow response does no harm there.
			var o transcripttest.Options
			if c.want != "" {
				o.Timeout = 2 * time.Second
			}
			found := replayFile(t, path, o)
			if c.want == "" && len(found) > 0 || c.want != "" &&
				!slices.ContainsFunc(found, func(d transcripttest.Difference) bool { return strings.Contains(d.What, c.want) }) {
				t.Errorf("found %v, want %q", found, c.want)
			}
		})
	}
}
