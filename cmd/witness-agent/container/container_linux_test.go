package container

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestExistingDatabaseIsMovedDown(t *testing.T) {
	self := &syscall.Credential{Uid: uint32(os.Getuid()), Gid: uint32(os.Getgid())}
	for name, c := range map[string]struct {
		files   map[string]string
		refused bool
	}{
		"official volume":  {files: map[string]string{"PG_VERSION": "", "base/1": "rows", ".witness-agent/x": ""}},
		"interrupted move": {files: map[string]string{"PG_VERSION": "", "db.data/base/1": "rows", ".witness-agent/x": ""}},
		"already moved":    {files: map[string]string{"db.data/PG_VERSION": "", "db.data/base/1": "rows", ".witness-agent/x": ""}},
		"two databases": {
			map[string]string{"PG_VERSION": "", "db.data/PG_VERSION": "", "db.data/base/1": "rows", ".witness-agent/x": ""}, true,
		},
	} {
		root := t.TempDir()
		writeFiles(t, root, c.files)
		v := volume{root, filepath.Join(root, dataDirName)}
		err := v.moveDataDown("PG_VERSION", self, io.Discard)
		rows, _ := os.ReadFile(filepath.Join(v.dataDir, "base/1"))
		if (err != nil) != c.refused || string(rows) != "rows" || !filesys.MayExist(v.agentPath("x")) ||
			!filesys.MayExist(filepath.Join(v.dataDir, "PG_VERSION")) ||
			filesys.MayExist(filepath.Join(root, "PG_VERSION")) != c.refused {
			t.Errorf("%s: error %v, rows %q", name, err, rows)
		}
	}
}

func TestNoDatabaseIsInitializedBesideAnother(t *testing.T) {
	for path, blocks := range map[string]bool{
		"PG_VERSION": true, "data/PG_VERSION": true, "17/docker/PG_VERSION": true,
		"18/docker.initializing/PG_VERSION": false, "notes": false,
	} {
		v := volume{root: t.TempDir()}
		if writeFiles(t, v.root, map[string]string{path: ""}); (v.findOtherDatabase("PG_VERSION") != "") != blocks {
			t.Errorf("%s: blocks: %v", path, !blocks)
		}
	}
}

func TestVariableFromFile(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"secret": " a b \n"})
	t.Setenv("SOME_PASSWORD_FILE", dir+"/secret")
	t.Setenv("SOME_PASSWORD", "other")
	if _, err := readVariable("SOME_PASSWORD"); err == nil {
		t.Error("a variable and its file were both accepted")
	}
	t.Setenv("SOME_PASSWORD", "")
	for range 2 {
		if got, err := readVariable("SOME_PASSWORD"); got != " a b " || err != nil {
			t.Errorf("got %q, %v", got, err)
		}
	}
}

func TestMariaDBVariablesStayText(t *testing.T) {
	sql, err := buildMariaDBAccounts(map[string]string{"USER": "o'hara", "PASSWORD": `\'; --`, "DATABASE": "a_`b"})
	for _, want := range []string{
		`create user 'o''hara'@'%' identified by '\''; --';`, "exists `a_``b`;", "on `a\\_``b`.* to",
	} {
		if err != nil || !strings.Contains(sql, want) {
			t.Errorf("got %s, %v; want %s", sql, err, want)
		}
	}
	if strings.Contains(sql, "to root@") {
		t.Errorf("root may log in remotely without a password: %s", sql)
	}
	if _, err := buildMariaDBAccounts(map[string]string{"USER": "app"}); err == nil {
		t.Error("a user without a password was accepted")
	}
}

func TestOnlyAnAgentsAnswerPermitsANewDatabase(t *testing.T) {
	for body, permits := range map[string]bool{
		`{"epoch": 0}`: true, `{"epoch": 7}`: false, `{}`: false, "agent is starting": false, "": false,
	} {
		partner := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, body)
		}))
		if paired, err := queryPartner(t.Context(), partner.Listener.Addr().String()); (!paired && err == nil) != permits {
			t.Errorf("%q: got %v, %v", body, paired, err)
		}
		partner.Close()
	}
}

func TestWhenTheContainerEnds(t *testing.T) {
	const killed, failed, misused = unix.WaitStatus(unix.SIGKILL), unix.WaitStatus(1 << 8), unix.WaitStatus(2 << 8)
	for name, c := range map[string]struct {
		s             supervisor
		status        unix.WaitStatus
		ends, isError bool
	}{
		"first start fails":        {supervisor{}, misused, true, true},
		"first agent cannot start": {supervisor{prepared: true}, failed, true, true},
		"agent killed":             {supervisor{prepared: true, everReady: true, ready: true}, killed, false, false},
		"later agent cannot start": {supervisor{prepared: true, everReady: true}, misused, false, false},
		"agent stopped by hand":    {supervisor{prepared: true, everReady: true, ready: true}, 0, false, false},
		"killed in the handover":   {supervisor{prepared: true, everReady: true, ready: true, stopping: true}, killed, false, false},
		"handed over":              {supervisor{prepared: true, everReady: true, ready: true, stopping: true}, 0, true, false},
		"stopped while waiting":    {supervisor{stopping: true}, failed, true, false},
	} {
		c.s.log = io.Discard // Without a program, nothing is started.
		ends, err := c.s.handleExit(c.status)
		if ends != c.ends || (err != nil) != c.isError || cmdline.IsUsageError(err) != (c.isError && c.status == misused) {
			t.Errorf("%s: ends: %v, error %v", name, ends, err)
		}
	}
}

func TestWithoutWitnessOnlyAPairedPartnerIsCertain(t *testing.T) {
	for body, paired := range map[string]bool{`{"epoch": 0}`: false, `{"epoch": 7}`: true, "": false} {
		partner := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, body)
		}))
		f := pairFinder{partner: "127.0.0.1"} // It has no certificate to ask the witness with.
		f.c.HTTP.Listen = partner.Listener.Addr().String()
		if evidence, err := f.findPair(t.Context()); (evidence != "") != paired || (err == nil) != paired {
			t.Errorf("%q: got %q, %v", body, evidence, err)
		}
		partner.Close()
	}
}

// TestAwaitFirstAnswer: neither a node that hangs nor an election lets a restored volume start without an answer.
func TestAwaitFirstAnswer(t *testing.T) {
	errNoLeader := errors.New("no leader")
	for election, want := range map[time.Duration]error{0: nil, 7 * time.Second: nil, time.Hour: errNoLeader} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), witnessTimeout)
			defer cancel()
			began := time.Now()
			ask := func(ctx context.Context, node string) (bool, error) {
				switch {
				case node == "hangs":
					<-ctx.Done()
					return false, ctx.Err()
				case time.Since(began) < election:
					return false, errNoLeader
				}
				return true, nil
			}
			paired, err := awaitFirstAnswer(ctx, []string{"hangs", "w2", "w3"}, ask)
			if took := time.Since(began); paired != (want == nil) || !errors.Is(err, want) ||
				took != min(election, witnessTimeout) {
				t.Errorf("with a leader after %v: got %t, %v after %v", election, paired, err, took)
			}
		})
	}
}
