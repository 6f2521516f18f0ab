//go:build !linux

package container

import "github.com/spf13/cobra"

// Commands returns nothing: the images exist only for Linux.
func Commands(string) []*cobra.Command { return nil }
