//go:build !linux

package systemd

import "errors"

// socket is supported only on Linux.
type socket struct{}

func openSocket(string) (socket, error) { return socket{}, errors.ErrUnsupported }

func (socket) send(string) error { return errors.ErrUnsupported }
