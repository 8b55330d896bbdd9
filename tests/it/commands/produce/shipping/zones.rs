//! A log's times stay in the zone of its first run.

use super::Site;
use crate::support::{CommandOutput, KLAMM, run};

const TOKYO: &str = "JST-9";
const LIMA: &str = "PET5";
const LINE: &str = "{\"t\":\"2026-01-01 12:00:00\"}\n";

impl Site {
    /// Adds a line to `file`, and ships `*.log`.
    fn ship_in(&self, zone: &str, file: &str, flags: &str) -> CommandOutput {
        self.append(file, LINE);
        let line = format!("produce t --resume *.log --timestamp-field .t {flags}");
        run(self.command(line.trim_end()).env("TZ", zone))
    }

    /// The records' hours in UTC.
    fn hours(&self) -> String {
        self.run("consume t -e -f %T{strftime[%H]},").succeeded()
    }

    /// Gives the positions the form of release 0.7.0.
    fn remove_zones(&self) {
        self.shell(&format!(
            r#"{KLAMM} consume _klamm_positions -e -f '%k\t%s\n' -d data > before
               sed 's/,"zone":{{[^}}]*}}//' before > after; cmp -s before after && exit 1
               {KLAMM} produce _klamm_positions -K '\t' -Z -d data after"#
        ));
    }
}

#[test]
fn the_zone_outlasts_another_tz_a_rotation_and_new_files_until_a_flag_changes_it() {
    let site = Site::new();
    site.ship_in(TOKYO, "app.log", "").succeeded();
    site.ship_in("UTC", "app.log", "").succeeded();
    site.rotate(false);
    site.ship_in(LIMA, "app.log", "").succeeded();
    site.ship_in("Nowhere/Else", "new.log", "").succeeded();
    assert_eq!(site.hours(), "03,03,03,03,");
    site.ship_in(LIMA, "app.log", "--time-zone +02:00").succeeded();
    site.ship_in(LIMA, "new.log", "").succeeded();
    site.ship_in(LIMA, "third.log", "").succeeded();
    assert_eq!(site.hours(), "03,03,03,03,10,10,10,");
}

#[test]
fn each_log_of_a_run_has_its_own_zone() {
    let site = Site::new();
    for (zone, file) in [(TOKYO, "a.log"), (LIMA, "b.log")] {
        site.append(file, LINE);
        run(site.command(&format!("produce t --resume {file} --timestamp-field .t")).env("TZ", zone))
            .succeeded();
    }
    site.ship_in("UTC", "a.log", "").succeeded();
    site.ship_in("UTC", "b.log", "").succeeded();
    assert_eq!(site.hours(), "03,17,03,17,");
}

#[test]
fn a_position_without_a_zone_stays_in_utc_except_for_times_without_a_year() {
    let site = Site::new();
    site.ship_in("UTC", "app.log", "").succeeded();
    site.remove_zones();
    site.ship_in(TOKYO, "app.log", "").succeeded();
    site.append("new.log", "{\"t\":\"Jan  1 12:00:00\"}\n");
    site.ship_in(LIMA, "new.log", "").succeeded();
    assert_eq!(site.hours(), "12,12,03,12,");
    site.remove_zones();
    site.ship_in(TOKYO, "app.log", "--time-zone local").succeeded();
    assert_eq!(site.hours(), "12,12,03,12,03,");
}

#[test]
fn a_restore_brings_the_zone() {
    let mut site = Site::new();
    site.ship_in(TOKYO, "app.log", "").succeeded();
    site.run("backup safe").succeeded();
    site.target[1] = "restored".to_owned();
    site.run("restore safe t --execute").succeeded();
    site.ship_in(LIMA, "app.log", "").succeeded();
    assert_eq!(site.hours(), "03,03,");
}

#[test]
fn an_unknown_zone_sends_no_line_and_is_not_stored() {
    let site = Site::new();
    assert!(site.ship_in("Asia/Tokio", "app.log", "").failed(1).contains("TZ=Asia/Tokio"));
    site.ship_in(TOKYO, "app.log", "").succeeded();
    assert_eq!(site.hours(), "03,03,");
}
