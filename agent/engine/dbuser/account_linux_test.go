package dbuser

import (
	"errors"
	"os"
	"os/user"
	"slices"
	"testing"
)

func TestAccountOfTheNameService(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for program, script := range map[string]string{
		"getent": `case $3 in ldap-dba | 54321) echo ldap-dba:x:54321:500::/home/dba:/bin/sh ;; *) exit 2 ;; esac`,
		"id":     `echo 500 501`,
	} {
		if err := os.WriteFile(dir+"/"+program, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	u, err := LookupAccount("ldap-dba")
	if err != nil || u.Uid != "54321" || u.HomeDir != "/home/dba" {
		t.Fatalf("found %v: %v", u, err)
	}
	if same, err := LookupAccountID(54321); err != nil || *same != *u {
		t.Errorf("by number: %v: %v", same, err)
	}
	if groups, err := GroupIDs(u); !slices.Equal(groups, []string{"500", "501"}) {
		t.Errorf("groups %v: %v", groups, err)
	}
	if _, err := LookupAccount("no-dba"); !errors.Is(err, user.UnknownUserError("no-dba")) {
		t.Errorf("an unknown user: %v", err)
	}
}
