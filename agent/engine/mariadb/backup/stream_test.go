package backup

import (
	"bytes"
	"strings"
	"testing"
)

func TestFrames(t *testing.T) {
	var wire bytes.Buffer
	for _, frame := range []string{"one", "", "end"} {
		if err := WriteFrame(&wire, []byte(frame)); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []string{"one", "", "end"} {
		if got, err := ReadFrame(&wire, nil); err != nil || string(got) != want {
			t.Errorf("%q, %v", got, err)
		}
	}
	if _, err := ReadFrame(&wire, nil); err == nil {
		t.Error("a frame was read past the end")
	}
	if _, err := ReadFrame(strings.NewReader("\xff\xff\xff\xffx"), nil); err == nil {
		t.Error("an oversized frame was accepted")
	}
}
