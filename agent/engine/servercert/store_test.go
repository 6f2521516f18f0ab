//go:build linux

package servercert

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
)

func newStore(t *testing.T) (*Store, []byte) {
	t.Helper()
	s := NewStore(filepath.Join(t.TempDir(), "tls"), dbuser.User{UID: os.Getuid(), GID: os.Getgid()})
	certificate, err := s.Ensure("db1.example", "192.0.2.1")
	if err != nil {
		t.Fatal(err)
	}
	return s, certificate
}

func TestEnsureIssuesOnlyWhatIsMissing(t *testing.T) {
	s, first := newStore(t)
	if info, err := os.Stat(s.KeyFile()); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the key file: got %v, %v; want mode 0600", info, err)
	}
	if again, err := s.Ensure("192.0.2.9"); err != nil || !bytes.Equal(again, first) {
		t.Errorf("the second call changed the certificate, or failed: %v", err)
	}
	if err := os.Remove(s.KeyFile()); err != nil {
		t.Fatal(err)
	}
	if again, err := s.Ensure(); err != nil || bytes.Equal(again, first) {
		t.Errorf("a certificate without its key was kept, or the call failed: %v", err)
	}
}

func TestPinStoresOnlyCertificates(t *testing.T) {
	const partner = "[2001:db8::1]:5432"
	s, _ := newStore(t)
	certificate, key, err := Issue()
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Pin(partner, append(key, certificate...)); err != nil {
		t.Fatal(err)
	}
	if err := s.Pin(partner, nil); err == nil {
		t.Error("an empty text replaced the pin")
	}
	if got, err := s.Pinned(partner); err != nil || !bytes.Equal(got, certificate) {
		t.Errorf("got %s, %v; want %s", got, err, certificate)
	}
	if err := s.Unpin(partner); err != nil {
		t.Fatal(err)
	}
	if got, err := s.Pinned(partner); err != nil || got != nil {
		t.Errorf("after Unpin: got %s, %v; want nothing", got, err)
	}
}

func TestPinningConfig(t *testing.T) {
	s, own := newStore(t)
	_, other := newStore(t)
	pair, err := tls.LoadX509KeyPair(s.CertificateFile(), s.KeyFile())
	if err != nil {
		t.Fatal(err)
	}
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer listener.Close()
	serving.Go(func() {
		for conn, err := listener.Accept(); !errors.Is(err, net.ErrClosed); conn, err = listener.Accept() {
			if err == nil {
				_ = conn.(*tls.Conn).Handshake()
				_ = conn.Close()
			}
		}
	})
	for pinned, want := range map[string]error{string(own): nil, string(other): ErrMismatch} {
		config, err := PinningConfig([]byte(pinned))
		if err != nil {
			t.Fatal(err)
		}
		conn, err := tls.Dial("tcp", listener.Addr().String(), config)
		if err == nil {
			_ = conn.Close()
		}
		if !errors.Is(err, want) {
			t.Errorf("got %v; want %v", err, want)
		}
	}
}
