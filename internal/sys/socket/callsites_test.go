package socket_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// calls lists the functions that open connections, by import path.
var calls = map[string][]string{
	"net":        {"Dial", "DialTimeout", "DialTCP", "DialUDP", "DialUnix", "DialIP", "Dialer"},
	"crypto/tls": {"Dial", "DialWithDialer", "Dialer"},
	"net/http": {
		"Get", "Head", "Post", "PostForm", "Client", "DefaultClient", "Transport", "DefaultTransport",
	},
	"google.golang.org/grpc":                           {"NewClient", "Dial", "DialContext"},
	"github.com/jackc/pgx/v5":                          {"Connect", "ConnectConfig", "ConnectWithOptions"},
	"github.com/jackc/pgx/v5/pgconn":                   {"Connect", "ConnectWithOptions", "ParseConfig"},
	"github.com/go-sql-driver/mysql":                   {"NewConnector"},
	"github.com/microsoft/go-mssqldb":                  {"NewConnector", "NewConnectorConfig"},
	"github.com/witnessd/witnessd/internal/sys/socket": {"Dial"},

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf": {"ParseConnString"},
}

// exemptions lists the functions below agent/ and cmd/witness-agent that open connections without this package.
// The value explains why the local fence does not affect them, or why it must.
var exemptions = map[string]string{
	"agent.BreakGlass":                                      "a Unix socket",
	"agent/engine/sqlserver/conformance":                    "runs on test instances, which have no fence",
	"agent/engine/demo/kv":                                  "is the database, and its clients",
	"agent/engine/demo.listenerPID":                         "a Unix socket",
	"agent/engine/mariadb.drillClient":                      "plays a client that the fence must cut off",
	"agent/engine/mariadb/sqlconn.Open":                     "its sockets come from its dialer",
	"agent/engine/sqlserver.connector":                      "its sockets come from its dialer",
	"agent/fence.netRules.runSelfTest":                      "plays a client that the fence must cut off",
	"agent/routing/gate.dialTCP":                            "is for clients, so it must end with the lease",
	"agent/routing/gate.Gate.dialDatabase":                  "is for clients, so it must end with the lease",
	"agent/routing/gate.chooseSource":                       "likewise",
	"agent/routing/gate.probeSource":                        "sends nothing",
	"agent/engine/postgres.drillClient":                     "plays a client that the fence must cut off",
	"agent/engine/demo.drillClient":                         "plays a client that the fence must cut off",
	"agent/engine/postgres.dialUnix":                        "a Unix socket",
	"agent/engine/postgres/instance.Instance.partnerConfig": "its callers set DialFunc",
	"agent/engine/postgres/pgconf":                          "its callers are checked",
	"agent/routing/pooler":                                  "is for PgBouncer, which is never fenced",
	"cmd/witness-agent/cluster.fetchAgentStatus":            "is for the agent's HTTP port, which is never fenced",
	"cmd/witness-agent/container.queryPartner":              "is for the agent's HTTP port, which is never fenced",
	"agent/link/transport.ConnOptions.openClient":           "its sockets come from its dialOptions",
	"agent/link/transport.CallOnce":                         "its sockets come from its dialOptions",
}

// TestEveryConnection finds all code that opens a connection. The local fence treats an unmarked connection like
// any client's, so the agent could not check whether the partner's database has caught up.
func TestEveryConnection(t *testing.T) {
	used := map[string]bool{}
	for _, c := range findConnections(t, "../../..", "agent", "cmd/witness-agent") {
		switch by := c.findExemption(); {
		case c.marked:
		case by != "":
			used[by] = true
		default:
			t.Errorf("%s: %s opens a connection with %s, which the local fence may reject: use socket.Dial, or add an "+
				"exemption", c.at, c.function, c.call)
		}
	}
	for by := range maps.Keys(exemptions) {
		if !used[by] {
			t.Errorf("%s no longer opens a connection: remove its exemption", by)
		}
	}
}

// TestConnectionsAreFound checks the scanner against known call sites in testdata.
func TestConnectionsAreFound(t *testing.T) {
	found := findConnections(t, "testdata", "planted")
	var got []string
	for _, c := range found {
		if !c.marked {
			got = append(got, c.function+" "+c.call)
		}
	}
	want := []string{"planted.plain net.Dialer", "planted.thing.library pgconn.ParseConfig"}
	if !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

// connection is a call site that opens a connection.
type connection struct {
	at       token.Position
	function string // directory.function, or directory.type.method
	call     string
	marked   bool // its function takes its sockets from this package
}

// findExemption returns the matching key of exemptions.
func (c connection) findExemption() string {
	for by := range maps.Keys(exemptions) {
		if c.function == by || strings.HasPrefix(c.function, by+".") || strings.HasPrefix(c.function, by+"/") {
			return by
		}
	}
	return ""
}

func findConnections(t *testing.T, root string, dirs ...string) []connection {
	t.Helper()
	var all []connection
	for _, dir := range dirs {
		err := filepath.WalkDir(filepath.Join(root, dir), func(file string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && d.Name() == "testdata":
				return fs.SkipDir
			case d.IsDir(), path.Ext(file) != ".go", strings.HasSuffix(file, "_test.go"):
				return nil
			}
			in, err := filepath.Rel(root, filepath.Dir(file))
			if err != nil || in == "internal/sys/socket" {
				return err
			}
			found, err := connectionsOf(file, filepath.ToSlash(in))
			all = append(all, found...)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}

func connectionsOf(file, dir string) ([]connection, error) {
	fset := token.NewFileSet()
	parsed, err := parser.ParseFile(fset, file, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	names := map[string]string{} // import paths by the name in this file
	for _, spec := range parsed.Imports {
		imported, _ := strconv.Unquote(spec.Path.Value)
		name := path.Base(imported)
		if spec.Name != nil {
			name = spec.Name.Name
		} else if name == "v5" {
			name = path.Base(path.Dir(imported))
		}
		names[name] = imported
	}
	var all []connection
	for _, decl := range parsed.Decls {
		var found []connection
		marked := false
		ast.Inspect(decl, func(n ast.Node) bool {
			s, ok := n.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			from, ok := s.X.(*ast.Ident)
			if !ok || !slices.Contains(calls[names[from.Name]], s.Sel.Name) {
				return true
			}
			if strings.HasSuffix(names[from.Name], "/internal/sys/socket") {
				marked = true
				return true
			}
			found = append(found, connection{
				at: fset.Position(s.Pos()), function: dir + "." + nameOf(decl), call: from.Name + "." + s.Sel.Name,
			})
			return true
		})
		for _, c := range found {
			c.marked = marked
			all = append(all, c)
		}
	}
	return all, nil
}

func nameOf(decl ast.Decl) string {
	f, ok := decl.(*ast.FuncDecl)
	if !ok {
		return "declaration"
	}
	if f.Recv == nil {
		return f.Name.Name
	}
	receiver := f.Recv.List[0].Type
	if star, ok := receiver.(*ast.StarExpr); ok {
		receiver = star.X
	}
	return fmt.Sprint(receiver, ".", f.Name.Name)
}
