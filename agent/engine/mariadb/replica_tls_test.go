//go:build linux

package mariadb

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/test/testenv"
)

// TestReplicationTLSTakesEffect: a mirror does not keep an unencrypted connection once its agent is to use TLS.
func TestReplicationTLSTakesEffect(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	source := httptest.NewTLSServer(nil) // Its certificate is self-signed, and valid for 127.0.0.1.
	source.Close()
	key, err := x509.MarshalPKCS8PrivateKey(source.TLS.Certificates[0].PrivateKey)
	check(t, err)
	file := filepath.Join(a.makeDir("tls"), "server.pem")
	check(t, os.WriteFile(file, append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o644))
	a.addOption("ssl_cert=" + file + "\nssl_key=" + file)
	a.becomePrimary(b)
	a.mustRelease()
	b.becomeMirror(a)
	a.holdFor(b)

	b.cfg.ReplicationTLS.CA = file
	b.restartAgent()
	if os.Geteuid() == 0 { // Only then can the agent read a file that the server cannot.
		check(t, os.Chmod(file, 0o600))
		err = b.Follow(timeoutContext(t, eventTimeout), a.asPeer(), nil)
		if !errors.Is(err, fs.ErrPermission) || !b.mustObserve().Following {
			t.Errorf("the error is %v; want one about the file, while the mirror goes on replicating", err)
		}
		check(t, os.Chmod(file, 0o644))
	}
	b.becomeMirror(a)
	at, err := b.adminConn.ReplicaStatus(timeoutContext(t, eventTimeout))
	if err != nil || at.TLS.CA != file || !at.Receiving {
		t.Fatalf("the mirror's status is %+v, %v; want it to receive over TLS", at, err)
	}
	a.mustExec("create database shop")
	b.awaitPosition(a)

	// The server would read the file when it loses its primary. The probe must go on, or its last result would stand.
	b.awaitPairReady()
	restore := testenv.HangFile(t, file)
	b.notReady("promote_apply_relay_log", file+": the disk does not respond")
	eventually(t, "the probe logs in", func() error { return b.ProbePartner(timeoutContext(t, eventTimeout), a.asPeer()) })
	restore()
	b.awaitPairReady()
}
