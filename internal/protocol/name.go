package protocol

import (
	"errors"
	"fmt"
	"strings"
)

// MaxNameLength is the limit of [CheckName], in bytes.
const MaxNameLength = 63

// CheckName rejects names that are unsafe in a shell, a file name or a table.
func CheckName(what, s string) error {
	ok := s != "" && len(s) <= MaxNameLength && s[0] != '.' && s[0] != '-'
	for _, c := range s {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '_', c == '.':
		default:
			ok = false
		}
	}
	if ok {
		return nil
	}
	return fmt.Errorf("%s (%q) must be up to %d ASCII letters, digits, '-', '_' and '.'", what, s, MaxNameLength)
}

// CheckLabel requires the form KEY=VALUE, where both parts are valid names.
func CheckLabel(s string) error {
	key, value, ok := strings.Cut(s, "=")
	if !ok {
		return fmt.Errorf("label %q is not KEY=VALUE", s)
	}
	return errors.Join(CheckName("the key of label "+s, key), CheckName("the value of label "+s, value))
}
