// A client for test/drivers; see process.go. It is built with the function connect from docs/guides/clients.md.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"
)

func main() {
	ctx := context.Background()
	var conn *pgx.Conn
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var err error
		if conn == nil {
			conn, err = connect(ctx)
		}
		if err == nil {
			_, err = conn.Exec(ctx, input.Text())
		}
		if err != nil {
			conn = nil
			fmt.Println("error", strings.Join(strings.Fields(err.Error()), " "))
		} else {
			fmt.Println("ok")
		}
	}
}
