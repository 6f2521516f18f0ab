package cluster

import (
	"os"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// copyAttributes changes nothing if the attributes agree, as they do on Proxmox's file system, where they are fixed.
func copyAttributes(from string, to *os.File) error {
	want, err := filesys.ReadAttributes(from)
	if err != nil {
		return err
	}
	return want.ApplyFile(to)
}
