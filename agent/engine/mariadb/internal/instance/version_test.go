//go:build linux

package instance

import "testing"

func TestVersions(t *testing.T) {
	for text, want := range map[string]bool{
		"mariadbd  Ver 10.11.19-MariaDB-0+deb12u1 for debian-linux-gnu": true, "10.11.10-MariaDB": false,
		"mariadb-backup based on MariaDB server 11.8.2-MariaDB Linux": true, "11.4.4-MariaDB": false, "11.2.5-MariaDB": false,
		"10.6.20-MariaDB": false, "8.0.36": false, "12.0.1-MariaDB": false,
	} {
		v, err := ParseVersion(text)
		if err != nil || v.IsSupported() != want {
			t.Errorf("%s: %v supported: %v (%v)", text, v, v.IsSupported(), err)
		}
	}
}
