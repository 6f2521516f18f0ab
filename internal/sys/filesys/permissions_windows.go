package filesys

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

// DataDir is the default directory for the agent's keys, epoch files and markers.
const DataDir = `C:\ProgramData\witnessd`

// PermissionRemedy is the remedy for files that other users can read.
const PermissionRemedy = "witness-agent service install gives " + DataDir +
	" to administrators and the agent's account " +
	"only; for another directory see icacls"

// RestrictDataDir creates the agent's directory and restricts it and its contents to SYSTEM, administrators and
// the agent's account, because every local user can read ProgramData by default. If account is empty, an already
// restricted directory is left unchanged.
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
		return fmt.Errorf("restrict access to %s (run this as administrator): %w", dir, err)
	}
	return nil
}

// MakeDir creates a directory for keys.
func MakeDir(dir string) error {
	if below := strings.ToLower(filepath.Clean(dir)) + `\`; strings.HasPrefix(below, strings.ToLower(DataDir)+`\`) {
		if err := RestrictDataDir(""); err != nil {
			return err
		}
	}
	return os.MkdirAll(dir, 0o700)
}

// openToUsers reports whether all local users have some access to a directory.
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

// RestrictDir reports a directory that all users can access. It never changes the ACL.
func RestrictDir(key, dir string, fix bool) ([]string, error) {
	if fix {
		return nil, nil
	}
	open, err := openToUsers(dir)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !open) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return []string{fmt.Sprintf("%s %s (every user)", key, dir)}, nil
}

// CheckPrivateAndOwned is a no-op on Windows.
func CheckPrivateAndOwned(string, string) error { return nil }

// CheckPrivate is a no-op on Windows.
func CheckPrivate(string, string) error { return nil }
