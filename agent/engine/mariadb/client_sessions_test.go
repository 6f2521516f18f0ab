//go:build linux

package mariadb

import (
	"maps"
	"testing"
)

func TestParseOpenTransactions(t *testing.T) {
	got := parseOpenTransactions(`LIST OF TRANSACTIONS FOR EACH SESSION:
---TRANSACTION (0x7f10), not started
MariaDB thread id 5, OS thread handle 1, query id 1 localhost app
---TRANSACTION 40, ACTIVE (PREPARED) 90 sec recovered trx
---TRANSACTION 41, ACTIVE 3 sec inserting
1 lock struct(s), heap size 1128, 0 row lock(s), undo log entries 1
MariaDB thread id 7, OS thread handle 2, query id 2 localhost app
---TRANSACTION (0x7f20), ACTIVE 0 sec
MariaDB thread id 8, OS thread handle 3, query id 3 localhost app
`)
	if want := map[string]string{"7": "3", "8": "0"}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
