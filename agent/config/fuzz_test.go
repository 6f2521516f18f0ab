package config

import (
	"errors"
	"io"
	"os"
	"regexp"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/witnessd/witnessd/internal/configfile"
)

// position matches the line and column in a decoder error.
var position = regexp.MustCompile(`\[\d+:\d+\]`)

// FuzzConfig parses arbitrary text. An error must give a position or a reason, and a valid configuration must survive
// printing and parsing.
func FuzzConfig(f *testing.F) {
	example, err := os.ReadFile("../../deploy/config/witness-agent.yaml")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(example)
	const one = "host: a\nwitness: {endpoints: ['w:7401']}\nlink: {advertise: 'a:7412'}\ninstances:\n" +
		"- {name: main, engine: demo, demo: {data_dir: /data, listen: 'a:7480'}}\n"
	for _, more := range []string{
		"", "- {name: main, engine: demo}\n", "- {name: ../x, engine: oracle}\n", "- {colour: red}\n", "- name: [\n",
		"- {name: b, engine: postgres, postgres: {data_dir: /pg, listen: 'a:1', settings: {a: b}, rejoin: {keep_diverged: -1}}}\n",
		"- *x\n", "-\n", "- ~\n", "http: {listen: ''}\n", "log: {level: loud}\n",
		"log: {level: INFO}\r\n", "log:\u00a0{}\n", "run_dir: “/x”\n", "run_dir: '/“x”\u00a0'\n", "\tx: \xe9\n",
	} {
		f.Add([]byte(one + more))
	}
	f.Add([]byte("~"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		c, err := Parse(raw)
		if err != nil {
			var into Config
			ours := configfile.DecodeYAML(raw, &into)
			inText := yaml.Unmarshal(raw, &into) != nil && ours != nil && !errors.Is(ours, io.EOF)
			if err.Error() == "" || inText && !position.MatchString(err.Error()) {
				t.Fatalf("error without a position: %v", err)
			}
			return
		}
		if bad := c.Validate(); len(bad) > 0 {
			t.Fatalf("accepted %+v: %v", c, bad)
		}
		printed, err := c.Print()
		if err != nil {
			t.Fatalf("%+v cannot be printed: %v", c, err)
		}
		again, err := Parse([]byte(printed))
		if err != nil {
			t.Fatalf("%+v was printed as\n%s\nand cannot be read: %v", c, printed, err)
		}
		if twice, err := again.Print(); err != nil || twice != printed {
			t.Fatalf("%+v was printed as\n%s\nand then as\n%s\n%v", c, printed, twice, err)
		}
	})
}
