package process

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// Listeners returns the addresses on which a process accepts TCP connections. If they cannot be read, it returns the
// unspecified address, so that a fence covers all. procfs would skip an unreadable descriptor, and reverse the
// addresses of a big-endian machine.
func Listeners(pid int) (addresses []netip.Addr) {
	proc := "/proc/" + strconv.Itoa(pid)
	all := []netip.Addr{netip.IPv6Unspecified()}
	descriptors, err := os.ReadDir(proc + "/fd")
	four, errFour := os.ReadFile(proc + "/net/tcp")
	six, errSix := os.ReadFile(proc + "/net/tcp6")
	if err != nil || errFour != nil || (errSix != nil && !errors.Is(errSix, fs.ErrNotExist)) {
		return all
	}
	open := map[string]bool{}
	for _, fd := range descriptors {
		target, err := os.Readlink(proc + "/fd/" + fd.Name())
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return all
		}
		open[target] = true
	}
	const local, state, inode, listening = 1, 3, 9, "0A"
	for line := range strings.Lines(string(four) + string(six)) {
		if f := strings.Fields(line); len(f) > inode && f[state] == listening && open["socket:["+f[inode]+"]"] {
			addresses = append(addresses, cmp.Or(parseSocketAddress(f[local]), all[0]))
		}
	}
	return addresses
}

// parseSocketAddress reads ADDRESS:PORT, which the kernel prints as 32-bit words in the host's byte order.
func parseSocketAddress(text string) netip.Addr {
	text, _, _ = strings.Cut(text, ":")
	raw, _ := hex.DecodeString(text)
	for i := 0; i+4 <= len(raw); i += 4 {
		binary.NativeEndian.PutUint32(raw[i:], binary.BigEndian.Uint32(raw[i:]))
	}
	address, _ := netip.AddrFromSlice(raw)
	return address.Unmap()
}
