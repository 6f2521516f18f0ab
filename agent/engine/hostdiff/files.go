package hostdiff

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"io/fs"
	"strconv"
)

// Kinds of items.
const (
	KindLibrary = "library"
	KindPlugin  = "plugin"
	KindFile    = "file"
	// KindKey is the only kind that is as good as missing if its content differs.
	KindKey = "encryption key"
)

// Fingerprint returns what stands for a value in a description. For a value that may be secret, key is a long text
// that both hosts know and that no description contains: without it, guesses cannot be tested.
func Fingerprint(key string, value []byte) string {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write(value)
	return hex.EncodeToString(mac.Sum(nil)[:3])
}

// maxContentSize is the size, in bytes, above which reading a file in every check would cost too much.
const maxContentSize = 256 << 10

// FileContent returns the fingerprint of a file, or the size of a large one, and whether the file is readable.
func FileContent(dir fs.FS, name, key string) (content string, readable bool) {
	f, size := openRegular(dir, name)
	if f == nil {
		return "", false
	}
	defer f.Close()
	if size > maxContentSize {
		return strconv.FormatInt(size, 10) + " bytes", true
	}
	text, err := io.ReadAll(f)
	return Fingerprint(key, text), err == nil
}

// HasLibrary reports whether a library can be opened and is not empty. Its content is not compared, because it differs
// between builds.
func HasLibrary(dir fs.FS, name string) bool {
	f, size := openRegular(dir, name)
	if f != nil {
		defer f.Close()
	}
	return size > 0
}

// Libraries returns the libraries of a directory.
func Libraries(dir fs.FS) []string {
	var all []string
	names, _ := fs.Glob(dir, "*.so") // The pattern is valid.
	for _, name := range names {
		if HasLibrary(dir, name) {
			all = append(all, name)
		}
	}
	return all
}

// openRegular returns nil for anything but a readable, regular file. Opening a FIFO would block.
func openRegular(dir fs.FS, name string) (f fs.File, size int64) {
	info, err := fs.Stat(dir, name)
	if err != nil || !info.Mode().IsRegular() {
		return nil, 0
	}
	if f, err = dir.Open(name); err != nil {
		return nil, 0
	}
	return f, info.Size()
}
