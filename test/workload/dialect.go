package workload

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// Dialect is the workload's SQL for one engine. Every transaction returns one row: the data directory, 1 on a standby
// or else 0, and the two values that it has read.
type Dialect struct {
	schema    []string
	statement func(*Op) string
	verify    func(context.Context, Session) (damage string, err error)
}

// For returns the dialect of an engine, or nil if the engine runs only transactions of the kind Insert.
func For(engine string) *Dialect {
	switch engine {
	case "postgres":
		return &Dialect{postgresSchema(), postgresStatement, verifyPostgres}
	case "mariadb":
		return &Dialect{mariadbSchema(), mariadbStatement, verifyMariaDB}
	}
	return nil
}

// Install creates what the workload needs, unless it exists. On PostgreSQL that includes [PostgresUser] and amcheck,
// so it needs a superuser there.
func (d *Dialect) Install(ctx context.Context, s Session) error {
	for _, sql := range d.schema {
		if _, err := s.Query(ctx, sql); err != nil {
			return fmt.Errorf("create the workload's tables: %w", err)
		}
	}
	return nil
}

// commonSchema returns the objects whose definition is the same in both engines, except for a table option.
func commonSchema(option string) []string {
	return []string{
		"create table if not exists heads (list int primary key, head bigint not null)" + option,
		"create table if not exists appends (id bigint, list int, prior bigint, primary key (id, list))" + option,
		"create table if not exists parts (id bigint, part int, filler varchar(200), primary key (id, part))" + option,
		"create table if not exists numbers (id bigint primary key, drawn bigint)" + option,
		"create sequence if not exists numbering" + option,
	}
}

func readLists(op *Op) string {
	return fmt.Sprintf("(select head from heads where list = %d), (select head from heads where list = %d)", op.Keys[0],
		op.Keys[1])
}

// PostgresUser is the ordinary account that runs the transactions on PostgreSQL.
const PostgresUser = "workload"

func postgresSchema() []string {
	return []string{strings.Join(slices.Concat(commonSchema(""), []string{
		"create table if not exists acknowledged (row bigint primary key)",
		fmt.Sprintf("insert into heads select generate_series(0, %d), 0 on conflict do nothing", Keys-1),
		`create or replace function append_to(k int, v bigint, out seen bigint) language plpgsql as $$ begin
			select head into seen from heads where list = k for update;
			update heads set head = v where list = k;
			insert into appends values (v, k, seen);
		end $$`,
		"create extension if not exists amcheck",
		"do $$ begin create role " + PostgresUser + " login in role pg_read_all_settings; " +
			"exception when duplicate_object then null; end $$",
		"grant all on acknowledged, heads, appends, parts, numbers, numbering to " + PostgresUser,
		"grant create on schema public to " + PostgresUser,
	}), "; ")}
}

// postgresStatement relies on the statements of one query running as one transaction.
func postgresStatement(op *Op) string {
	if op.Kind == Read {
		return "select current_setting('data_directory'), pg_is_in_recovery()::int, " + readLists(op)
	}
	sql := "insert into acknowledged values (%[1]d) returning current_setting('data_directory'), 0, " +
		"append_to(%[2]d, %[1]d), append_to(%[3]d, %[1]d)" + map[Kind]string{
		Rollback: "; begin; rollback", // begin adopts the running transaction
		Large:    "; insert into parts select %[1]d, generate_series(1, %[4]d), repeat('x', 200)",
		Sequence: "; insert into numbers values (%[1]d, nextval('numbering'))",
		DDL:      "; create table created_%[1]d (n int)",
	}[op.Kind]
	return fmt.Sprintf(sql, op.ID, op.Keys[0], op.Keys[1], LargeParts)
}

// verifyPostgres checks the pages of all tables and B-trees, those of the catalog too.
func verifyPostgres(ctx context.Context, s Session) (string, error) {
	rows, err := s.Query(ctx, `select relname, msg from (select oid, relname from pg_class
			where relkind = 'r' and relpersistence = 'p' offset 0) c, verify_heapam(c.oid) limit 3;
		do $$ begin perform bt_index_check(c.oid, relnamespace = 'public'::regnamespace)
			from pg_class c join pg_am a on a.oid = relam join pg_index on indexrelid = c.oid
			where amname = 'btree' and relkind = 'i' and relpersistence = 'p' and indisvalid; end $$`)
	switch {
	case strings.HasPrefix(postgresCode(err), "XX"): // internal error, corrupted data or corrupted index
		return err.Error(), nil
	case len(rows) > 0:
		return fmt.Sprint(rows), nil
	}
	return "", err
}

func mariadbSchema() []string {
	const option = " engine = InnoDB"
	return append(commonSchema(option), "create table if not exists acknowledged (`row` bigint primary key)"+option,
		fmt.Sprintf("insert ignore into heads select seq, 0 from seq_0_to_%d", Keys-1))
}

// mariadbStatement puts DDL first, because it would commit the transaction.
func mariadbStatement(op *Op) string {
	if op.Kind == Read {
		return "select @@datadir, if(@@read_only, 1, 0), " + readLists(op)
	}
	before, end := "", "commit"
	switch op.Kind {
	case DDL:
		before = "create table created_%[1]d (n int primary key) engine = InnoDB; "
	case Rollback:
		end = "rollback"
	case Large:
		end = "insert into parts select %[1]d, seq, repeat('x', 200) from seq_1_to_%[4]d; commit"
	case Sequence:
		end = "insert into numbers values (%[1]d, nextval(numbering)); commit"
	default:
	}
	return fmt.Sprintf(before+"start transaction read write; insert into acknowledged values (%[1]d); "+
		"select head into @a from heads where list = %[2]d for update; "+
		"select head into @b from heads where list = %[3]d for update; "+
		"update heads set head = %[1]d where list in (%[2]d, %[3]d); "+
		"insert into appends values (%[1]d, %[2]d, @a), (%[1]d, %[3]d, @b); "+
		"select @@datadir, 0, @a, @b; "+end, op.ID, op.Keys[0], op.Keys[1], LargeParts)
}

func verifyMariaDB(ctx context.Context, s Session) (string, error) {
	rows, err := s.Query(ctx, "check table acknowledged, heads, appends, parts, numbers")
	if rows = slices.DeleteFunc(rows, func(row []string) bool { return row[len(row)-1] == "OK" }); len(rows) > 0 {
		return fmt.Sprint(rows), nil
	}
	return "", err
}
