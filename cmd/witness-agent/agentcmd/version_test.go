package agentcmd

import (
	"bytes"
	"testing"

	"github.com/witnessd/witnessd/internal/version"
)

func TestVersion(t *testing.T) {
	for _, arg := range []string{"version", "--version", "-v"} {
		var out bytes.Buffer
		cmd := Command()
		cmd.SetArgs([]string{arg})
		cmd.SetOut(&out)
		if err := cmd.ExecuteContext(t.Context()); err != nil || out.String() != version.Line("witness-agent")+"\n" {
			t.Errorf("%s: %v, %q", arg, err, out.String())
		}
	}
}
