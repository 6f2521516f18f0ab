package systemd

import (
	"net"
	"os"
	"path/filepath"
	"testing"
)

func listenTCP(address string) (net.Listener, error) { return net.Listen("tcp", address) }

func TestInheritedListener(t *testing.T) {
	for _, configured := range []bool{true, false} {
		old, err := listenTCP("127.0.0.1:0") // stays open, like systemd's copy
		if err != nil {
			t.Fatal(err)
		}
		defer old.Close()
		file, err := old.(*net.TCPListener).File()
		if err != nil {
			t.Fatal(err)
		}
		address := old.Addr().String()
		name, _ := nameFiles(address)
		store := &Store{inherited: map[string]*os.File{name: file, "quorum-state": os.Stdin}}
		if configured {
			l, err := OpenSockets(store, address).Listen(address, listenTCP)
			if err != nil {
				t.Fatal(err)
			}
			_ = l.Close()
		} else {
			OpenSockets(store)
			if _, err := old.Accept(); err == nil {
				t.Error("an address that is no longer configured accepts clients")
			}
		}
		if store.Take("quorum-state") == nil {
			t.Error("the cluster node's file was taken")
		}
	}
}

func TestSocketsLeaveRoomForTheVote(t *testing.T) {
	store := &Store{socket: "unused", capacity: 8}
	if err := OpenSockets(store, ":1", ":2").CheckStore(); err != nil {
		t.Error(err)
	}
	if OpenSockets(store, ":1", ":2", ":3").CheckStore() == nil {
		t.Error("three addresses fit into a store of 8")
	}
}

func TestTakesSockets(t *testing.T) {
	program := filepath.Join(t.TempDir(), "witness-agent")
	if takesSockets(program) || !takesSockets("/proc/self/exe") {
		t.Error("want no sockets for a missing program, and sockets for the running one")
	}
	for content, want := range map[string]bool{"an earlier release": false, "has " + socketPrefix: true} {
		if err := os.WriteFile(program, []byte(content), 0o700); err != nil {
			t.Fatal(err)
		}
		if got := takesSockets(program); got != want {
			t.Errorf("%s: got %t, want %t", content, got, want)
		}
	}
}
