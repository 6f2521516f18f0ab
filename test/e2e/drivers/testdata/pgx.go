// A client for test/e2e/drivers; see process.go. It is built with the function connect from docs/guides/clients.md.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

func main() {
	ctx := context.Background()
	var conn *pgx.Conn
	queryTimeout := time.Hour
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if input.Text() == "set query timeout" {
			queryTimeout = time.Second
			fmt.Println("ok")
			continue
		}
		var err error
		if conn == nil {
			conn, err = connect(ctx)
		}
		if err == nil {
			ctx, cancel := context.WithTimeout(ctx, queryTimeout)
			_, err = conn.Exec(ctx, input.Text())
			cancel()
		}
		if err != nil {
			conn = nil
			fmt.Println("error", strings.Join(strings.Fields(err.Error()), " "))
		} else {
			fmt.Println("ok")
		}
	}
}
