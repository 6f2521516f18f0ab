package safefile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/windows"
)

// DataDir holds what the agent has: keys, epoch files, marks, unless the configuration says otherwise.
const DataDir = `C:\ProgramData\witnessd`

// PermissionRemedy is the remedy for files that other users can read.
const PermissionRemedy = "witness-agent service install gives " + DataDir + " to administrators and the agent's account " +
	"only; for another directory see icacls"

// RestrictDataDir makes the agent's directory, and gives it and what is in it to the system, to administrators and
// to the account that the agent runs as: what lies in ProgramData may be read by every user of the machine. account
// may be empty; then a directory that is closed already is left as it is.
func RestrictDataDir(account string) error { return closeTo(DataDir, account) }

func closeTo(dir, account string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	access := "D:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)"
	if account != "" {
		sid, _, _, err := windows.LookupSID("", account)
		if err != nil {
			return fmt.Errorf("find account %s: %w", account, err)
		}
		access += "(A;OICI;FA;;;" + sid.String() + ")"
	} else if open, err := openToUsers(dir); err != nil || !open {
		return err
	}
	sd, err := windows.SecurityDescriptorFromString(access)
	if err != nil {
		return fmt.Errorf("access list %s: %w", access, err)
	}
	list, _, err := sd.DACL()
	if err != nil {
		return fmt.Errorf("access list %s: %w", access, err)
	}
	err = windows.SetNamedSecurityInfo(dir, windows.SE_FILE_OBJECT,
		windows.DACL_SECURITY_INFORMATION|windows.PROTECTED_DACL_SECURITY_INFORMATION, nil, nil, list, nil)
	if err != nil {
		return fmt.Errorf("keep others out of %s (run this as administrator): %w", dir, err)
	}
	return nil
}

// MakeDir makes a directory for keys.
func MakeDir(dir string) error {
	if below := strings.ToLower(filepath.Clean(dir)) + `\`; strings.HasPrefix(below, strings.ToLower(DataDir)+`\`) {
		if err := RestrictDataDir(""); err != nil {
			return err
		}
	}
	return os.MkdirAll(dir, 0o700)
}

// openToUsers reports whether every user of the machine may do something with a directory.
func openToUsers(dir string) (bool, error) {
	sd, err := windows.GetNamedSecurityInfo(dir, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
	if err != nil {
		return false, fmt.Errorf("read the ACL of %s: %w", dir, err)
	}
	// Built-in Users, Everyone, Authenticated Users, or no ACL at all.
	return regexp.MatchString(`\(A;[^)]*;(BU|WD|AU)\)|NO_ACCESS_CONTROL`, sd.String())
}

// Windows has ACLs instead of modes. New files inherit the directory's ACL, which the installer sets
// (RestrictDataDir). An agent that set it at startup could lock itself out.

// RestrictDir finds a directory that is open, and never closes it.
func RestrictDir(key, dir string, fix bool) ([]string, error) {
	if fix {
		return nil, nil
	}
	open, err := openToUsers(dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !open {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return []string{fmt.Sprintf("%s %s (every user)", key, dir)}, nil
}

// CheckPrivateAndOwned has nothing to look at.
func CheckPrivateAndOwned(string, string) error { return nil }

// CheckPrivate has nothing to look at.
func CheckPrivate(string, string) error { return nil }
