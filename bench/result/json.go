package result

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/paxbench/paxbench/internal/render"
	"github.com/paxbench/paxbench/internal/userfile"
)

// MarshalJSON implements json.Marshaler. If the run violated safety, it writes zeros for the performance numbers and
// sets "voided", even when the run is embedded in another record.
func (r *Result) MarshalJSON() ([]byte, error) {
	type plain Result
	out := plain(*r.Shown())
	out.SchemaVersion = cmp.Or(out.SchemaVersion, SchemaVersion)
	// The JSON contract requires empty lists here, not null.
	out.Validity.Reasons = orEmpty(out.Validity.Reasons)
	out.Faults = orEmpty(out.Faults)
	out.Intervals = orEmpty(out.Intervals)
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(&out); err != nil {
		return nil, fmt.Errorf("result: encode: %w", err)
	}
	return b.Bytes(), nil
}

// Encode writes the result as indented JSON, followed by a newline.
func (r *Result) Encode(w io.Writer) error { return render.WriteJSON(w, r) }

func orEmpty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// Decode reads one result as JSON and validates it. It ignores unknown fields, which a later version may have added to
// the schema. It rejects input that is larger than 64 MiB or nested more than 32 levels deep. It corrects
// the recovery times of old records, which can precede the end of the outage.
func Decode(src io.Reader) (*Result, error) {
	text, err := userfile.ReadText(src)
	if err != nil {
		return nil, fmt.Errorf("result: %w", err)
	}
	if err := userfile.CheckJSON(text); err != nil {
		return nil, notRecorded(err)
	}
	// Check the version first, because a field may have a different type in a later schema.
	var head struct {
		SchemaVersion int `json:"schema_version"`
	}
	if json.NewDecoder(bytes.NewReader(text)).Decode(&head) == nil && head.SchemaVersion > SchemaVersion {
		return nil, fmt.Errorf("schema_version %d, and this build reads %d: use the build that recorded it",
			head.SchemaVersion, SchemaVersion)
	}
	var r Result
	if err := json.NewDecoder(bytes.NewReader(text)).Decode(&r); err != nil {
		return nil, notRecorded(err)
	}
	if err := r.Validate(); err != nil {
		return nil, err
	}
	if r.Breakdown.Mean == 0 {
		r.SetBreakdown(Breakdown{Method: "old_record"})
	}
	if !r.Voided {
		for i := range r.Faults {
			r.Faults[i].boundRecovery()
		}
	}
	return &r, nil
}

// notRecorded turns an error from the JSON decoder into a message for the user.
func notRecorded(err error) error {
	if err == io.EOF {
		err = errors.New("it is empty")
	}
	return fmt.Errorf("not a recorded run: %w; 'paxbench run --output FILE' records one", err)
}

// DecodeAll reads consecutive results until the end of src, with the same limits as Decode. It returns an error if
// there are none. A record of `run --rounds` yields the result of each round.
func DecodeAll(src io.Reader) (all []*Result, err error) {
	text, err := userfile.ReadText(src)
	if err != nil {
		return nil, fmt.Errorf("result: %w", err)
	}
	objects, err := userfile.SplitJSON(text)
	if err != nil {
		return nil, fmt.Errorf("record %d: %w", len(objects)+1, notRecorded(err))
	}
	for i, one := range objects {
		for _, text := range runsIn(one) {
			r, err := Decode(bytes.NewReader(text))
			if err != nil {
				return nil, fmt.Errorf("record %d: %w", i+1, err)
			}
			all = append(all, r)
		}
	}
	return all, nil
}

// runsIn returns the rounds in a record of `run --rounds`, or else the record itself.
func runsIn(record []byte) []json.RawMessage {
	var repeat struct {
		Kind string            `json:"kind"`
		Runs []json.RawMessage `json:"runs"`
	}
	if json.Unmarshal(record, &repeat) == nil && repeat.Kind == "repeat" && len(repeat.Runs) > 0 {
		return repeat.Runs
	}
	return []json.RawMessage{record}
}
