package main

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/paxbench/paxbench/engine"
	"github.com/paxbench/paxbench/engine/snapshot"
	"github.com/paxbench/paxbench/internal/backupfile"
	"github.com/paxbench/paxbench/internal/bounded"
)

// backupJSONMax limits the size of a JSON entry in a backup. A real entry has a few hundred bytes.
const backupJSONMax = 1 << 20

// readJSON decodes the archive entry with header h into v.
func readJSON(r io.Reader, h *tar.Header, v any) error {
	if h.Size > backupJSONMax {
		return fmt.Errorf("entry %q is larger than the limit of %d MiB", h.Name, backupJSONMax>>20)
	}
	text, err := io.ReadAll(r)
	if err == nil {
		err = bounded.CheckJSON(text)
	}
	if err == nil {
		err = json.Unmarshal(text, v)
	}
	if err != nil {
		return fmt.Errorf("entry %q: %w", h.Name, err)
	}
	return nil
}

// unpackBackup reads a backup archive. It extracts the snapshots into dir, and returns each group's description, the
// path of each group's snapshot ("" if it has none), and the final entry.
func unpackBackup(in io.Reader, dir string) (backups []engine.Backup, files []string, end backupfile.End, err error) {
	for r := tar.NewReader(in); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, nil, end, fmt.Errorf("not a backup, or cut short: %w", err)
		}
		base, last := filepath.Base(h.Name), len(backups)-1
		switch _, _, isSnapshot := snapshot.ParseName(base); {
		case h.Name == backupfile.EndEntry:
			if err = readJSON(r, h, &end); err == nil && (end.SchemaVersion < 1 || end.SchemaVersion > backupfile.VersionMax) {
				err = fmt.Errorf("the backup has format version %d, but this build reads versions 1 to %d: "+
					"use the build that created it", end.SchemaVersion, backupfile.VersionMax)
			}
		case base == backupfile.DescriptionEntry:
			var b engine.Backup
			if err = readJSON(r, h, &b); err == nil && last >= 0 && backups[last].Group == b.Group && files[last] != "" {
				// The group appears again, so its previous snapshot is from a failed transfer.
				err = os.Remove(files[last])
				backups, files = backups[:last], files[:last]
			}
			if backups, files = append(backups, b), append(files, ""); len(backups) > engine.GroupsMax {
				err = fmt.Errorf("the backup has more than the limit of %d groups", engine.GroupsMax)
			}
		case isSnapshot && last >= 0 && files[last] == "":
			files[last] = filepath.Join(dir, base)
			err = extract(r, files[last])
		default:
			err = fmt.Errorf("not a backup: unexpected entry %q", h.Name)
		}
		if err != nil {
			return nil, nil, end, err
		}
	}
	if end.SchemaVersion == 0 {
		return nil, nil, end, errors.New("not a backup, or cut short: the last entry is missing")
	}
	return backups, files, end, nil
}

func extract(r io.Reader, file string) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = io.Copy(f, r); errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("the backup is cut short: %w", err)
	}
	return errors.Join(err, f.Close())
}
