// pgx for test/e2e/apps; see ../pools.go. It is built with one file for each pool, which calls addPool.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"
)

type pool struct {
	connect func(context.Context) (*pgx.Conn, error)
	idle    chan *pgx.Conn // nil: not connected
}

var pools = map[string]pool{}

func addPool(name string, connect func(context.Context) (*pgx.Conn, error)) {
	pools[name] = pool{connect, make(chan *pgx.Conn, 2)}
	pools[name].idle <- nil
	pools[name].idle <- nil
}

func (p pool) commit(ctx context.Context, sql string) (err error) {
	conn := <-p.idle
	defer func() { p.idle <- conn }()
	if conn == nil || conn.IsClosed() {
		if conn, err = p.connect(ctx); err != nil {
			return err
		}
	}
	return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, sql)
		return err
	})
}

func main() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		request := strings.SplitN(input.Text(), " ", 3)
		go func() {
			result := "ok"
			if err := pools[request[1]].commit(context.Background(), request[2]); err != nil {
				result = strings.ReplaceAll(err.Error(), "\n", " ")
			}
			fmt.Println(request[0], result)
		}()
	}
}
