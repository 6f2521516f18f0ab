//go:build linux

package agentcmd

import (
	"encoding/json"
	"io"
	"net"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/test/need"
)

func TestAwaitWritable(t *testing.T) {
	need.Time(t)
	type status = agent.BreakGlassStatus
	pending, writable := status{Broken: true}, status{MayWrite: true, Writable: true}
	for name, c := range map[string]struct {
		answers []status
		ok      bool
	}{
		"standalone":              {[]status{pending, {Broken: true, Writable: true}}, true},
		"recorded while starting": {[]status{pending, {MayWrite: true}, writable}, true},
		"writable for a moment":   {[]status{writable, {MayWrite: true}, {Primary: true}}, false},
		"canceled":                {[]status{pending, {Primary: true}, writable}, false},
	} {
		dir := t.TempDir()
		listener, err := new(net.ListenConfig).Listen(t.Context(), "unix", agentfile.StatusSocket(dir))
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for i := 0; ; i++ {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				_ = json.NewDecoder(conn).Decode(new(agent.BreakGlassRequest))
				_ = json.NewEncoder(conn).Encode(c.answers[min(i, len(c.answers)-1)])
				_ = conn.Close()
			}
		}()
		if err := awaitWritable(t.Context(), io.Discard, dir, "main", time.Minute); (err == nil) != c.ok {
			t.Errorf("%s: error %v", name, err)
		}
		_ = listener.Close()
	}
}
