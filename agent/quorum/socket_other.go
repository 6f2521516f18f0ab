//go:build !linux

package quorum

import (
	"errors"
	"net"
	"os"
)

// The configuration refuses a cluster on other systems than Linux.

func (*socket) awaitInput() error               { return errors.ErrUnsupported }
func (*socket) peekInput() ([]byte, error)      { return nil, errors.ErrUnsupported }
func (*socket) discardInput(int) error          { return errors.ErrUnsupported }
func (*socket) writeOutput([]byte) error        { return errors.ErrUnsupported }
func (*socket) readPosition() (position, error) { return position{}, errors.ErrUnsupported }
func checkPeer(net.Conn, uint32) error          { return errors.ErrUnsupported }
func createMemoryFile(string) (*os.File, error) { return nil, errors.ErrUnsupported }
