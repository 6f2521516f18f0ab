//go:build linux

package instance

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/internal/identitytest"
	"github.com/witnessd/witnessd/proto/identity"
)

// A FIFO stands for a home directory whose NFS server has stopped responding.
func TestHungPasswordFileDelaysNoConnection(t *testing.T) {
	in, file := &Instance{}, filepath.Join(t.TempDir(), ".pgpass")
	in.Cfg.Database = "postgres"
	want := func(password string) {
		t.Helper()
		cfg, err := in.parseConfig(map[string]string{"host": "/run", "dbname": "postgres", "user": "u", "passfile": file})
		if err != nil || cfg.Password != password {
			t.Errorf("got %+v, %v; want the password %q", cfg, err, password)
		}
	}
	if err := os.WriteFile(file, []byte("*:*:*:*:first\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	want("first")
	if err := errors.Join(os.Remove(file), syscall.Mkfifo(file, 0o600)); err != nil {
		t.Fatal(err)
	}
	release := func() {
		if writer, err := os.OpenFile(file, os.O_WRONLY|syscall.O_NONBLOCK, 0); err == nil {
			_ = writer.Close()
		}
	}
	defer release()
	defer time.AfterFunc(10*time.Second, release).Stop() // a read that waits then finds no password
	want("first")
}

// A handshake that read the certificate's files would wait for a hung disk. Here they are gone before it starts.
func TestHandshakeReadsNoFile(t *testing.T) {
	for _, c := range []struct{ sslmode, source string }{
		{"require", "parameters"}, {"allow", "parameters"}, {"prefer", "environment"}, {"prefer", "home"},
	} {
		t.Run(c.sslmode+" from "+c.source, func(t *testing.T) {
			files := identitytest.New(t, "test").Files(identity.Identity{Kind: identity.Host, Name: "db1"}, time.Hour)
			certificate, err := tls.LoadX509KeyPair(files.Cert, files.Key)
			if err != nil {
				t.Fatal(err)
			}
			home := t.TempDir()
			t.Setenv("HOME", home)
			params := map[string]string{"host": "127.0.0.1", "user": "u", "sslmode": c.sslmode}
			switch dir := filepath.Join(home, ".postgresql"); c.source {
			case "parameters":
				params["sslcert"], params["sslkey"] = files.Cert, files.Key
			case "environment":
				t.Setenv("PGSSLCERT", files.Cert)
				t.Setenv("PGSSLKEY", files.Key)
			case "home":
				err = errors.Join(os.Mkdir(dir, 0o700), os.Symlink(files.Cert, filepath.Join(dir, "postgresql.crt")),
					os.Symlink(files.Key, filepath.Join(dir, "postgresql.key")))
			}
			cfg, errParse := new(Instance).parseConfig(params)
			if err := errors.Join(err, errParse, os.Remove(files.Cert), os.Remove(files.Key)); err != nil {
				t.Fatal(err)
			}
			if got := presentedCertificate(t, cfg, certificate); !bytes.Equal(got, certificate.Certificate[0]) {
				t.Error("the server did not receive the client certificate")
			}
		})
	}
}

// presentedCertificate returns the certificate that a client with cfg presents to a server that requires TLS, or nil.
// The server closes every connection after the handshake, or at once if the client does not ask for TLS.
func presentedCertificate(t *testing.T, cfg *pgconn.Config, own tls.Certificate) (presented []byte) {
	t.Helper()
	sslRequest := []byte{0, 0, 0, 8, 4, 210, 22, 47}
	var servers sync.WaitGroup
	cfg.DialFunc = func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		servers.Go(func() {
			defer server.Close()
			request := make([]byte, len(sslRequest))
			if _, err := io.ReadFull(server, request); err != nil || !bytes.Equal(request, sslRequest) {
				return
			}
			_, _ = server.Write([]byte("S")) // if that fails, so does the handshake
			secured := tls.Server(server, &tls.Config{
				Certificates: []tls.Certificate{own}, ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true,
			})
			if secured.HandshakeContext(t.Context()) == nil {
				presented = secured.ConnectionState().PeerCertificates[0].Raw
			}
		})
		return client, nil
	}
	if _, err := pgconn.ConnectConfig(t.Context(), cfg); err == nil {
		t.Fatal("connected to a server that accepts no login")
	}
	servers.Wait()
	return presented
}
