package transport

import (
	"fmt"
	"net"
	"time"
)

// Limits on received messages. They far exceed normal use, and keep a broken or hostile peer from exhausting
// memory.
const (
	MaxMessage = 4 << 20 // bytes of one message
	MaxPairs   = 10_000  // in one message
	MaxNodes   = 16      // learned from one Welcome
	MaxHosts   = 64      // of one pair; the witness itself allows 10
	MaxName    = 128     // bytes of a name or an id; the witness itself allows 63
	MaxAddress = 300     // bytes of host:port; a DNS name has at most 253
	MaxLinks   = 256     // open streams with --insecure; see also maxLinksPerPartner
	MaxStreams = 8       // streams per connection

	// MaxLength bounds a duration, so that adding it to an instant cannot overflow.
	MaxLength = 365 * 24 * time.Hour
)

// CheckName rejects an empty or oversized name.
func CheckName(what, name string) error {
	switch {
	case name == "":
		return Malformed("%s is empty", what)
	case len(name) > MaxName:
		return Malformed("%s is %d bytes long, more than %d", what, len(name), MaxName)
	}
	return nil
}

// CheckOptionalName is like CheckName, but allows an empty name.
func CheckOptionalName(what, name string) error {
	if name == "" {
		return nil
	}
	return CheckName(what, name)
}

// CheckLength rejects a negative or oversized duration.
func CheckLength(what string, d time.Duration) error {
	if d < 0 || d > MaxLength {
		return Malformed("%s is %v", what, d)
	}
	return nil
}

// CheckAddress requires host:port.
func CheckAddress(address string) error {
	if len(address) > MaxAddress {
		return fmt.Errorf("address of %d bytes, more than %d", len(address), MaxAddress)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	if host == "" || port == "" {
		return fmt.Errorf("address %q must be host:port", address)
	}
	return nil
}
