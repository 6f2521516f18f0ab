//go:build !linux

package systemd

import "os"

// OpenStore returns a store that keeps nothing.
func OpenStore() *Store { return &Store{} }

func (*Store) notify(string, ...int) error { return ErrNoStore }

func shutDownSocket(*os.File) {}
