package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strconv"
)

const createTable = "CREATE TABLE sweep (id bigint PRIMARY KEY, updates int NOT NULL, payload varchar(64) NOT NULL)"

func payload(id int) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(strconv.Itoa(id)))) }

// writeRow inserts a row and updates the one before it, so that a replica needs both kinds of change.
func writeRow(ctx context.Context, db engine, s session, id int) error {
	return db.commit(ctx, s, fmt.Sprintf("INSERT INTO sweep VALUES (%d, 0, '%s')", id, payload(id)),
		fmt.Sprintf("UPDATE sweep SET updates = updates + 1 WHERE id = %d", id-1))
}

// table is the rows of the table "sweep", sorted by id.
type table [][]string

// readTable uses a new session, which has no old snapshot.
func readTable(ctx context.Context, db engine, from endpoint) (table, error) {
	s, err := db.connect(ctx, from)
	if err != nil {
		return nil, err
	}
	defer s.close()
	// LIMIT overrides MariaDB's sql_select_limit.
	return s.query(ctx, "SELECT id, updates, payload FROM sweep ORDER BY id LIMIT 1000000")
}

func (t table) checksum() string {
	return fmt.Sprintf("%d rows, %.6x", len(t), sha256.Sum256(fmt.Appendf(nil, "%q", t)))
}

// countMissing counts the acknowledged rows that are absent or have the wrong payload.
func (t table) countMissing(acknowledged []int) int {
	found := map[string]string{}
	for _, row := range t {
		found[row[0]] = row[2]
	}
	n := 0
	for _, id := range acknowledged {
		if found[strconv.Itoa(id)] != payload(id) {
			n++
		}
	}
	return n
}
