package cli

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// readBundle returns the files of an archive by name.
func readBundle(t *testing.T, file string) map[string]string {
	t.Helper()
	raw, _ := os.ReadFile(file)
	plain, err := gzip.NewReader(bytes.NewReader(raw))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	files := map[string]string{}
	for archive := tar.NewReader(plain); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		} else if err != nil {
			t.Fatal(err)
		}
		_, name, _ := strings.Cut(header.Name, "/")
		content, _ := io.ReadAll(archive)
		files[name] = string(content)
	}
}

// expectBundle checks that the named files of an archive contain their texts, and that no file has a secret.
func expectBundle(t *testing.T, file string, want map[string]string) {
	t.Helper()
	for name, content := range readBundle(t, file) {
		if !strings.Contains(content, want[name]) || strings.Contains(content, "PLANTED") {
			t.Errorf("%s: want %q and no secret in %s:\n%s", file, want[name], name, content)
		}
		delete(want, name)
	}
	if len(want) > 0 {
		t.Errorf("%s lacks %v", file, want)
	}
}

func TestSupportBundle(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("agent.yaml", []byte("host: db1\nrun_dir: run\nhooks: [{command: [PLANTED-1]}]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	withHarness(t, func(c *harness) {
		const command = "support-bundle --agent-config agent.yaml --node-config node.yaml "
		c.system.runProgram = func(_ context.Context, w io.Writer, command ...string) error {
			_, err := fmt.Fprintln(w, map[string]string{
				"journalctl": "time=now level=INFO msg=promoted\nPLANTED", "systemctl": "NRestarts=2\nEnvironment=PLANTED",
				"witness-agent": `[{"check": "watchdog", "result": "good"}]`,
			}[command[0]])
			return err
		}
		p := nodetest.Pair("sales")
		p.Shared = &witnessv1.Shared{Settings: []*witnessv1.Setting{{Name: "archive_command", Value: "PLANTED"}}}
		c.setPair(p)
		c.expect(command+"whole", exitDone, "wrote whole")
		c.expect(command+"whole", exitUsage, "name a new file")
		expectBundle(t, "whole", map[string]string{
			"witness/pairs.json": "archive_command", "CONTENTS.txt": "this machine has no node.yaml",
		})

		list := c.Answering("ListPairs")
		c.Do("ListPairs", func(call nodetest.Call, send func(proto.Message) error) error {
			if !call.Request.(*witnessv1.ListPairsRequest).GetStale() {
				return nodetest.Refusal(codes.Unavailable, "NO_LEADER", "no leader", "")
			}
			return list(call, send)
		})
		c.expect(command+"no-quorum", exitDone)
		expectBundle(t, "no-quorum", map[string]string{"witness/pairs.json": "sales", "CONTENTS.txt": "last known state"})

		c.system.credentials = nil
		c.expect(command+"no-certificate --tls nothing", exitDone)
		expectBundle(t, "no-certificate", map[string]string{"CONTENTS.txt": "certificate", "agent/config.yaml": "host: db1",
			"agent/unit.txt": "NRestarts=2", "agent/doctor.txt": "watchdog", "agent/journal.txt": "msg=promoted"})

		c.system.runProgram = func(context.Context, io.Writer, ...string) error { return errors.New("PLANTED") }
		c.expect(command+"failed --tls nothing", exitDone, "systemctl failed: PLANTED", "--include-output")
		expectBundle(t, "failed", map[string]string{"CONTENTS.txt": "systemctl failed: REDACTED"})
	})
}

// TestSupportBundleLeavesOutOutput checks the tables as well as the JSON, and that the planted texts do reach them.
func TestSupportBundleLeavesOutOutput(t *testing.T) {
	t.Chdir(t.TempDir())
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales", nodetest.Blocked("MIRROR_NOT_PROMOTABLE", "PLANTED: no space left on device")))
		status := nodetest.Status()
		status.Nodes[0].Problems = []*witnessv1.NodeProblem{{Code: "disk", Text: "PLANTED: no space left on device"}}
		status.Nodes[0].CertificateTrouble = "PLANTED"
		c.Say("GetStatus", status)
		c.Say("ListEvents", &witnessv1.ListEventsResponse{Events: []*witnessv1.Event{
			{Kind: "PROCEDURE_FAILED", Cause: "the fencing command timed out after 1s: + ipmitool -P PLANTED"},
		}})
		c.Say("ListCampaigns", &witnessv1.ListCampaignsResponse{Campaigns: []*witnessv1.Campaign{
			{Program: "patch", Outcome: &witnessv1.CampaignOutcome{Detail: "PLANTED: exit status 3"}},
		}})
		const command = "support-bundle --agent-config none --node-config none "
		want := map[string]string{
			"witness/status.txt": "no space left on device", "witness/pairs.txt": "no space left on device",
			"witness/pairs.json": "no space left on device", "witness/campaigns.json": "REDACTED (exit status 3)",
			"witness/events.json": "the fencing command timed out", "witness/audit.json": "PROCEDURE_FAILED",
		}
		c.expect(command+"with --include-output", exitDone, "may hold secrets")
		with := readBundle(t, "with")
		for name := range want {
			if !strings.Contains(with[name], "PLANTED") {
				t.Errorf("with --include-output, %s lacks the output:\n%s", name, with[name])
			}
		}
		c.expect(command+"without", exitDone, "lists what was left out")
		want["CONTENTS.txt"] = "Event.cause"
		expectBundle(t, "without", want)
	})
}
