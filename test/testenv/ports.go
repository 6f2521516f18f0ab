package testenv

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"sync"
	"testing"
)

// This file finds ports for servers under test.

// claims holds the sockets that reserve this process's ports until it exits.
var claims struct {
	sync.Mutex
	held []net.Listener
}

// FreeAddress returns a loopback address with an unused port, reserved until this process exits: servers start late or
// restart while other tests search for ports. The port is below the kernel's ephemeral range.
func FreeAddress() (string, error) {
	claims.Lock()
	defer claims.Unlock()
	for range 1000 {
		port := 10000 + rand.IntN(20000)
		claim, err := reserve(port)
		if err != nil {
			continue // Reserved by another test.
		}
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		listener, err := net.Listen("tcp", address)
		if err != nil {
			_ = claim.Close()
			continue // In use.
		}
		claims.held = append(claims.held, claim)
		if err := listener.Close(); err != nil {
			return "", fmt.Errorf("find a free port: %w", err)
		}
		return address, nil
	}
	return "", errors.New("find a free port on loopback: none between 10000 and 30000")
}

// reserve opens a socket that stands for a port and disappears with the process. Only Linux has abstract sockets.
func reserve(port int) (net.Listener, error) {
	if runtime.GOOS == "linux" {
		return net.Listen("unix", fmt.Sprint("@witnessd-test-port-", port))
	}
	return net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+20000))
}

// AddressFor is Free for a test.
func AddressFor(t testing.TB) string {
	t.Helper()
	address, err := FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	return address
}

// FreeAddresses returns n free addresses.
func FreeAddresses(n int) ([]string, error) {
	var all []string
	for range n {
		address, err := FreeAddress()
		if err != nil {
			return nil, err
		}
		all = append(all, address)
	}
	return all, nil
}
