package cli

import (
	"bytes"
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/cmd/witnessctl/certs"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// secureNodes starts nodes on loopback. A nil Keeper stands for --insecure.
func secureNodes(t *testing.T, who *identity.Keeper) string {
	t.Helper()
	var addresses []string
	for range 3 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listener, credentials := identitytest.WrapListener(l, who, nil)
		server, ended := grpc.NewServer(credentials), make(chan struct{})
		go func() {
			defer close(ended)
			_ = server.Serve(listener)
		}()
		t.Cleanup(func() {
			server.Stop()
			<-ended
		})
		addresses = append(addresses, l.Addr().String())
	}
	return strings.Join(addresses, ",")
}

// TestHandshakeErrors checks that a wrong or missing certificate is reported once, at once, and with a remedy.
func TestHandshakeErrors(t *testing.T) {
	house := identitytest.New(t, "house")
	ann := identity.Identity{Kind: identity.User, Name: "ann", Role: identity.Viewer}
	node := house.Files(identity.Identity{Kind: identity.Node, Name: "n1"}, time.Hour)
	good, revoked := house.Files(ann, time.Hour), house.Files(ann, time.Hour)
	if err := os.WriteFile(node.Revoked, house.Revoked(revoked.Cert), 0o600); err != nil {
		t.Fatal(err)
	}
	former := identitytest.New(t, "house").Files(ann, time.Hour)
	identitytest.Trust(former, house)
	secure, open := secureNodes(t, identitytest.Open(t, node, identity.Node)), secureNodes(t, nil)
	for _, tt := range []struct{ name, nodes, args, why, do string }{
		{"revoked", secure, "--tls " + filepath.Dir(revoked.Cert), "it was revoked, or", "--renew"},
		{"of an old CA", secure, "--tls " + filepath.Dir(former.Cert), "its CA is no longer trusted", "ca.crt"},
		{
			"of another CA on both sides", secure,
			"--tls " + filepath.Dir(identitytest.New(t, "house").Files(ann, time.Hour).Cert), "your ca.crt does not hold", "ca.crt",
		},
		{"with --insecure", secure, "--insecure", "the node requires TLS", "leave out --insecure"},
		{"nodes with --insecure", open, "--tls " + filepath.Dir(good.Cert), "does not use TLS", "--insecure"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var out bytes.Buffer
			s := environment{
				in: strings.NewReader(""), out: &out, err: &out, size: func() (int, int) { return 100, 24 },
				getenv: func(string) string { return "" }, zone: time.UTC,
				dial: func(ctx context.Context, address string) (net.Conn, error) {
					return new(net.Dialer).DialContext(ctx, "tcp", address)
				},
			}
			started := time.Now()
			code := execute(t.Context(), s, splitArgs("pair list --timeout 1m --endpoint "+tt.nodes+" "+tt.args))
			text := out.String()
			_, do, _ := strings.Cut(text, "  do:")
			if code != exitUnreached || strings.Count(text, tt.why) != 1 || !strings.Contains(do, tt.do) ||
				time.Since(started) > 30*time.Second {
				t.Errorf("exit code %d after %v, want %q once, then %q\n%s", code, time.Since(started), tt.why, tt.do, text)
			}
		})
	}
}

// TestUserCertificateExpiry checks the single early warning, and its renewal command.
func TestUserCertificateExpiry(t *testing.T) {
	house := identitytest.New(t, "house")
	nodes := secureNodes(t, house.Keeper(identity.Node, "n1"))
	ann := identity.Identity{Kind: identity.User, Name: "ann", Role: identity.Operator, Labels: []string{"team=payroll"}}
	for _, tt := range []struct {
		age  time.Duration
		want int
	}{{5 * certs.Day, 0}, {235 * time.Hour, 1}} {
		files := house.At(time.Now().Add(-tt.age)).Files(ann, 252*time.Hour)
		var out, errs bytes.Buffer
		s := environment{
			in: strings.NewReader(""), out: &out, err: &errs, size: func() (int, int) { return 100, 24 },
			getenv: func(string) string { return "" }, zone: time.UTC,
			dial: func(ctx context.Context, address string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", address)
			},
		}
		execute(t.Context(), s, splitArgs("pair list --endpoint "+nodes+" --tls "+filepath.Dir(files.Cert)))
		warnings := strings.Count(errs.String(), "your certificate expires in ")
		how := strings.Count(errs.String(), "certs user ann --role operator --label team=payroll --renew")
		if warnings != tt.want || how != tt.want || strings.Contains(out.String(), "expires") {
			t.Errorf("after %v of 252 hours warned %d times, want %d:\n%s%s", tt.age, warnings, tt.want, &out, &errs)
		}
	}
}

// TestNoPairs checks that only admins are advised to create a pair.
func TestNoPairs(t *testing.T) {
	for want, who := range map[string]identity.Identity{
		"create one with: witnessctl pair create": {Role: identity.Admin},
		"no pairs with team=payroll and tier=1":   {Role: identity.Admin, Labels: []string{"team=payroll", "tier=1"}},
		"an admin can create one":                 {Role: identity.Viewer},
	} {
		if got := (view.View{NoPairs: emptyListText(who)}).List(nil, nil); !strings.Contains(got, want) {
			t.Errorf("%v: %q, want %q", who, got, want)
		}
	}
}

// TestMissingCertificateRemedy follows the remedy, and checks that its command writes the files that it names.
func TestMissingCertificateRemedy(t *testing.T) {
	t.Chdir(t.TempDir())
	withHarness(t, func(c *harness) {
		c.system.credentials, c.system.home = nil, "home"
		const issue, issued = "certs user NAME --role viewer", "witness-ca/users/NAME"
		c.expect("pair list", exitUsage, "witness-agent status", issue, issued+" to "+filepath.Join("home", ".config"))
		c.expect("certs init --witness house", exitDone)
		c.expect(strings.Replace(issue, "NAME", "ann", 1), exitDone)
		if _, err := os.Stat(strings.Replace(issued, "NAME", "ann", 1) + "/tls.key"); err != nil {
			t.Error(err)
		}
	})
}
