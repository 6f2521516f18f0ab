package clock

import "golang.org/x/sys/unix"

// BootID identifies this boot of the host, or is empty if that is unknown.
func BootID() string {
	id, _ := unix.Sysctl("kern.bootsessionuuid")
	return id
}
