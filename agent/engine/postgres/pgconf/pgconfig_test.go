package pgconf

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// A handshake that read the certificate's files would wait for a hung disk. Here they are gone before it starts.
func TestHandshakeReadsNoFile(t *testing.T) {
	for _, format := range []string{
		"host=127.0.0.1 user=u sslmode=require sslcert='%s' sslkey='%s'",
		"sslcert = '%s' sslkey = '%s' host=127.0.0.1 user=u sslmode=allow",
		"postgres://u@127.0.0.1?sslcert=%s&sslmode=prefer&sslkey=%s",
	} {
		files := identitytest.New(t, "test").Files(identity.Identity{Kind: identity.Host, Name: "db1"}, time.Hour)
		cert := filepath.Join(t.TempDir(), "a name with spaces.crt")
		certificate, err := tls.LoadX509KeyPair(files.Cert, files.Key)
		if err := errors.Join(err, os.Rename(files.Cert, cert)); err != nil {
			t.Fatal(err)
		}
		conninfo := fmt.Sprintf(format, cert, files.Key)
		if strings.HasPrefix(conninfo, "postgres:") {
			conninfo = strings.ReplaceAll(conninfo, " ", "%20")
		}
		cfg, err := ParseConnString(conninfo)
		if err := errors.Join(err, os.Remove(cert), os.Remove(files.Key)); err != nil {
			t.Fatal(err)
		}
		if !certificate.Leaf.Equal(ClientCertificate(cfg)) {
			t.Errorf("%s: the client certificate was not loaded", conninfo)
		}
		if got := presentedCertificate(t, cfg.Copy(), certificate); !bytes.Equal(got, certificate.Leaf.Raw) {
			t.Errorf("%s: the server did not receive the client certificate", conninfo)
		}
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
