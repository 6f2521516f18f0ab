package witnessd

import "golang.org/x/sys/windows"

// diskFree returns the bytes available in a directory, or zero if unknown.
func diskFree(dir string) uint64 {
	path, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return 0
	}
	var free uint64
	if err := windows.GetDiskFreeSpaceEx(path, &free, nil, nil); err != nil {
		return 0
	}
	return free
}
