package secrets

import (
	"context"
	"fmt"
	"os"
	"strings"

	"filippo.io/age"
)

// onetime are the secrets that are used once: a host enrolls with a token, a backup is decrypted.
type onetime struct {
	token     string // whole
	backupKey *age.X25519Identity
}

// prepareOnetime creates the one-time secrets, so that the process scan knows them before they are used.
func (r *run) prepareOnetime(ctx context.Context) onetime {
	r.t.Helper()
	key, err := age.GenerateX25519Identity()
	if err != nil {
		r.t.Fatal(err)
	}
	o := onetime{backupKey: key}
	refused := ""
	r.t.Cleanup(func() {
		if o.token == "" || r.t.Failed() {
			r.t.Log("the last refusal of a token:", refused)
		}
	})
	r.waitFor(ctx, "a token is created", func() bool { // every node must have announced support for tokens
		out, err := r.fleet.Ctl(ctx, "token", "create", "--host", "fresh")
		lines := strings.Split(strings.TrimSpace(out), "\n")
		o.token = lines[len(lines)-1]
		if err != nil && ctx.Err() == nil {
			refused = out
		}
		return err == nil
	})
	parts := strings.Split(o.token, ".")
	if len(parts) != 4 {
		r.t.Fatalf("a token of %d parts", len(parts))
	}
	if err := r.secrets.Add("token's secret", []byte(parts[2])); err != nil {
		r.t.Fatal(err)
	}
	secret := strings.TrimPrefix(key.String(), "AGE-SECRET-KEY-1") // the same in every key
	if err := r.secrets.Add("backup's key", []byte(secret)); err != nil {
		r.t.Fatal(err)
	}
	return o
}

// enroll uses the token on the wrong host, truncated, on its host, and once more.
func (r *run) enroll(ctx context.Context, o onetime) {
	r.t.Helper()
	token, half := r.writeFile(r.path("token"), o.token), r.writeFile(r.path("half.token"), o.token[:len(o.token)/2])
	config := func(host string) string {
		tls := r.path(host + "-tls")
		text := fmt.Sprintf("host: %s\nstate_dir: %s\nrun_dir: %s\nwitness:\n  endpoints: [%s]\n"+
			"tls: {cert: %s/tls.crt, key: %s/tls.key, ca: %s/ca.crt}\nlink: {advertise: \"127.0.0.1:1\"}\n",
			host, r.path(host+"-state"), r.path(host+"-run"), strings.Join(r.fleet.Endpoints(), ", "), tls, tls, tls)
		database := fmt.Sprintf("{listen: \"127.0.0.1:2\", data_dir: %s}", r.path(host+"-data"))
		return r.writeFile(r.path(host+".yaml"), text+"instances: [{name: db, engine: demo, demo: "+database+"}]\n")
	}
	for _, try := range []struct{ host, token string }{
		{"other", token}, {"fresh", half}, {"fresh", token}, {"again", token},
	} {
		r.runCommand(ctx, "witness-agent", "enroll", "--config", config(try.host), "--token-file", try.token)
	}
	if err := r.secrets.AddKeys(r.path("fresh-tls")); err != nil {
		r.t.Errorf("the host has no key after it was enrolled: %v", err)
	}
	for _, line := range []string{"token list", "events --limit 1000 -o json"} {
		out, _ := r.fleet.Ctl(ctx, strings.Fields(line)...)
		r.recordOutput("witnessctl "+line+", afterwards", []byte(out))
	}
}

// restore encrypts a backup, and decrypts it with the wrong key, with half a key, and with its own.
func (r *run) restore(ctx context.Context, o onetime) {
	r.t.Helper()
	other, err := age.GenerateX25519Identity()
	if err != nil {
		r.t.Fatal(err)
	}
	backup := r.path("backup.age")
	out, err := r.fleet.Ctl(ctx, "snapshot", backup, "--encrypt-to", o.backupKey.Recipient().String())
	if err != nil {
		r.t.Errorf("%v: %s", err, out)
	}
	r.recordOutput("witnessctl snapshot --encrypt-to", []byte(out))
	node := r.fleet.Nodes[0]
	text := r.readFile(r.path(node.ID, "witnessd.yaml"))
	config := r.writeFile(r.path("restored.yaml"), strings.Replace(text, r.path(node.ID, "data"), r.path("restored"), 1))
	secret := o.backupKey.String()
	for _, keys := range []string{other.String(), secret[:len(secret)-4], "key: " + secret, secret} {
		file := r.writeFile(r.path("backup.identity"), keys+"\n")
		r.runCommand(ctx, "witnessd", "restore", "--config", config, "--snapshot", backup, "--identity", file)
	}
	if left, err := os.ReadDir(r.path("restored")); err != nil || len(left) == 0 {
		r.t.Errorf("nothing was restored: %v", err)
	}
}
