package configfile

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// A parser that is wrong about one of these loses a part of the value without an error.
func TestNoTextIsLost(t *testing.T) {
	for text, want := range map[string]string{
		"a: 1 # b\n---\n":     "1",
		"---\n---\na: 1":      "1",
		"a: b c":              "b c",
		"a: b#c":              "b#c",
		"a: b,":               "b,",
		"a: -1":               "-1",
		"a: ::1":              "::1",
		"a: <<":               "<<",
		"a: 2027-01-01":       "2027-01-01",
		"a: 'b c'":            "b c",
		`a: "\u00e4b"`:        "äb",
		"a: |\n  b\n  c\n":    "b\nc\n",
		"a: &x b":             "b",
		"a: b\t#c":            "b",
		"a: b # c\u2028a: d":  "b",
		"a: b # c\u0085a: d":  "b",
		"a: b # \x1b\f\xe9\n": "b",
	} {
		var got struct{ A string }
		if err := DecodeYAML([]byte(text), &got); err != nil || got.A != want {
			t.Errorf("%q: got %q, %v; want %q", text, got.A, err, want)
		}
	}
}

func TestEncodedTextIsReadBack(t *testing.T) {
	pieces := strings.Split("a|0|1|:| |\t|\n|\r|#|-|'|\"|\\|“|\u00a0|\u0085|\u2028|\ufeff|\x1b|\x7f|👩|null|off|<<|~", "|")
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOfN(rapid.SampledFrom(pieces), 0, 5).Draw(t, "text"), "")
		want := map[string]string{text: text}
		raw, _ := json.Marshal(want)
		encoded, errEncode := EncodeYAML(want)
		converted, errConvert := ConvertJSON(raw)
		if errEncode != nil || errConvert != nil {
			t.Fatal(errEncode, errConvert)
		}
		for _, printed := range []string{encoded, converted} {
			var got map[string]string
			if err := DecodeYAML([]byte(printed), &got); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("%q was printed as %q and read as %q, %v", text, printed, got, err)
			}
		}
	})
}

func TestConvertJSON(t *testing.T) {
	got, err := ConvertJSON([]byte(`{"z":"5s","epoch":"7","n":7,"a":["off","12:30",true,null],"m":{},"l":[]}`))
	const want = "z: 5s\nepoch: \"7\"\n\"n\": 7\na:\n- \"off\"\n- \"12:30\"\n- true\n- null\nm: {}\nl: []\n"
	if err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestDecodeKnownKeys(t *testing.T) {
	var got map[string]any
	err := DecodeKnownKeys([]byte("# \xe9\na: 1\na: !vault b\nc: {7: 2027-01-01, <<: {true: d}}\n"), &got)
	want := map[string]any{"a": "b", "c": map[string]any{"7": "2027-01-01", "true": "d"}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, %v", got, err)
	}
}

func TestTabsStayInValues(t *testing.T) {
	for _, text := range []string{"a\tb", "'a\tb'", "\"a\tb\"", "\"\\x61\tb\"", "|-\n  a\tb", "a\tb\t# c"} {
		var got struct{ A, B string }
		if err := DecodeYAML([]byte("a:\t"+text+"\nb: c"), &got); err != nil || got.A != "a\tb" || got.B != "c" {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}

func TestUnusualSpellings(t *testing.T) {
	for text, want := range map[string]string{
		"a: >\n  b\n  c":                    "b c",
		"a: >\n  b\n  c\n":                  "b c\n",
		"a: >-\n  b\n\n  c":                 "b\nc",
		"a: |\n  b\n  c":                    "b\nc",
		"a: |\n  b\n  ":                     "b\n",
		"a: |\n  b\n# c":                    "b\n",
		"a: !unsafe null":                   "null",
		"a: !!null ''":                      "",
		`"a": !!null "null"`:                "",
		"%YAML 1.1\n---\na: !!str 007\n...": "007",
		"\ufeffa: !unsafe '{{ b }}'\r\n":    "{{ b }}",
	} {
		var got struct{ A string }
		if err := DecodeYAML([]byte(text), &got); err != nil || got.A != want {
			t.Errorf("%q: got %q, %v; want %q", text, got.A, err, want)
		}
	}
}
