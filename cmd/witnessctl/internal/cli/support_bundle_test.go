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

	"github.com/witnessd/witnessd/cmd/witnessctl/nodetest"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// expectBundle checks that the named files of an archive contain their texts, and that no file has a secret.
func expectBundle(t *testing.T, file string, want map[string]string) {
	t.Helper()
	raw, _ := os.ReadFile(file)
	plain, err := gzip.NewReader(bytes.NewReader(raw))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	for archive := tar.NewReader(plain); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		_, name, _ := strings.Cut(header.Name, "/")
		content, _ := io.ReadAll(archive)
		if !bytes.Contains(content, []byte(want[name])) || bytes.Contains(content, []byte("PLANTED")) {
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
	if err := os.WriteFile("agent.yaml", []byte("host: db1\nhooks: [{command: [PLANTED-1]}]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	withHarness(t, func(c *harness) {
		const command = "support-bundle --agent-config agent.yaml --node-config node.yaml "
		c.system.runProgram = func(_ context.Context, w io.Writer, command ...string) error {
			_, err := fmt.Fprintln(w, command, "PLANTED-1")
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
			"agent/status.txt": "witness-agent status", "agent/doctor.txt": "doctor", "agent/journal.txt": "journalctl"})
	})
}
