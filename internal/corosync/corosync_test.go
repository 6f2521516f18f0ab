package corosync

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
)

const common = `# A comment { with: syntax }
totem {
  cluster_name :  sales
  config_version: 7
  key: secret
}

nodelist {
  node {
    name: a
    nodeid: 1
    ring0_addr: fd00::1
  }
  node {
    nodeid: 2
    quorum_votes: 3
  }
}
quorum {
  # Keep this.
  provider: corosync_votequorum
`

const (
	twoNode = common + "  expected_votes: 2\n  two_node: 1\n}\n"
	qnetd   = common + `  device {
    model: net
    net {
      tls:   on
      host: qnetd.example
      tie_breaker: highest
    }
    heuristics {
      exec_ping: /bin/ping -c1 fd00::9
    }
  }
}
`
)

var server = netip.MustParseAddrPort("127.0.0.1:543")

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func useAgent(f File) (File, error) { return f.UseDevice(server, 3*time.Second, 15*time.Second) }

func TestSettings(t *testing.T) {
	want := Settings{
		ClusterName: "sales", Nodes: []Node{{1, "a", "fd00::1", 1}, {ID: 2, Votes: 3}},
		Device: &Device{"net", "qnetd.example:5403", "ffsplit", 10 * time.Second, 30 * time.Second},
	}
	if got := must(must(Parse(qnetd)).Settings()); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v with %+v, want %+v with %+v", got, got.Device, want, want.Device)
	}
	if _, err := must(Parse(strings.Replace(qnetd, "nodeid: 2", "nodeid: 2 # b", 1))).Settings(); err == nil {
		t.Error("a node id with a comment was accepted, which corosync rejects")
	}
}

func TestSyntaxErrors(t *testing.T) {
	for text, want := range map[string]string{
		"a {\n":                          "no closing brace",
		"}\n":                            "line 1: expected",
		"a {\nsecret\n}":                 "line 2: expected",
		"a { b: secret }":                "text after",
		": secret":                       "name is empty",
		strings.Repeat("a {\n", 200):     "nested too deeply",
		strings.Repeat("#", 512):         "longer than",
		strings.Repeat("\n", maxLines+1): "more than",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%.20q: got %v, want %q without the line's text", text, err, want)
		}
	}
}

func TestUseDevice(t *testing.T) {
	const want = `  totem {
-   config_version: 7
+   config_version: 8
  }
  quorum {
    device {
      net {
-       tls:   on
-       host: qnetd.example
+       tls:   off
+       host: 127.0.0.1
+       port: 543
+       algorithm: ffsplit
      }
+     votes: 1
+     timeout: 3000
+     sync_timeout: 15000
    }
  }
`
	before := must(Parse(qnetd))
	if got := Diff(before, must(useAgent(before))); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestDiffOfRemovedSection(t *testing.T) {
	before := must(Parse("a {\n b {\n\n }\n}\nc {\n key: secret\n}\n\n"))
	if got, want := Diff(before, before.remove("a.b")), "  a {\n-  b {\n- \n-  }\n  }\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRestoreKeepsLayoutAndLaterEdits(t *testing.T) {
	edit := strings.NewReplacer("Keep this", "Edited", "highest", "lowest", "fd00::1", "fd00::3").Replace
	for _, text := range []string{
		twoNode, qnetd, common + "}", strings.ReplaceAll(twoNode, "\n", "\r\n"), strings.ReplaceAll(twoNode, "  ", "\t"),
	} {
		former := must(Parse(text))
		edited := must(Parse(edit(must(useAgent(former)).String())))
		want := strings.Replace(edit(text), "config_version: 7", "config_version: 9", 1)
		if got := must(edited.RestoreDevice(former)).String(); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
}

func TestRestoreAfterThirdNode(t *testing.T) {
	former := must(Parse(twoNode))
	grown := must(Parse(strings.Replace(must(useAgent(former)).String(), "nodelist {", "nodelist {\nnode {\n}", 1)))
	if got := must(grown.RestoreDevice(former)); got.Get("quorum.two_node")+got.Get("quorum.expected_votes") != "" {
		t.Errorf("three nodes got the settings of two:\n%s", got)
	}
}

func FuzzEdit(f *testing.F) {
	for _, seed := range []string{twoNode, qnetd, "", "quorum.two_node: 1", "quorum {\n}\nquorum: {\ndevice.votes:\n}"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		before, err := Parse(text)
		if err != nil {
			return
		}
		if before.String() != text {
			t.Fatalf("parsing changed the text to %q", before)
		}
		_, _ = before.Settings()
		joined, err := useAgent(before)
		if err != nil {
			return
		}
		if diff := Diff(joined, must(useAgent(joined))); diff != "" {
			t.Errorf("a repeated edit changed\n%s", diff)
		}
		restored, err := joined.RestoreDevice(before)
		for _, a := range listAssignments(server, 3*time.Second, 15*time.Second) {
			if got := joined.Get(a.path); got != a.value {
				t.Errorf("%s is %q, want %q", a.path, got, a.value)
			}
			if err == nil && before.Get("quorum.device.model") != "" && restored.Get(a.path) != before.Get(a.path) {
				t.Errorf("%s was restored to %q, want %q", a.path, restored.Get(a.path), before.Get(a.path))
			}
		}
		for _, l := range before.lines {
			if !strings.HasPrefix(l.path, "quorum.") && l.path != "totem.config_version" && !strings.Contains(joined.String(), l.text) {
				t.Errorf("the edit lost %q", l.text)
			}
		}
	})
}
