//! Finds the memory that the system gives the node: the lowest limit of its cgroup and that one's ancestors, of version 1 or 2,
//! or else the machine's memory.

use std::fs;
use std::path::{Path, PathBuf};

use klamm_config::{MEMORY_LIMIT, MemoryLimit, MemorySource};
use klamm_observe::procfs;
use tracing::{info, warn};

/// Above `memory.high`, a process without swap is throttled until it hardly runs.
const LIMIT_FILES: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];

pub(super) fn of_system() -> MemoryLimit {
    find(&|path| fs::read_to_string(path).unwrap_or_default())
}

/// Logs a limit that is not the machine's.
pub(super) fn report(limit: MemoryLimit, system: MemoryLimit) {
    let mib = limit.bytes() >> 20;
    match limit.source() {
        MemorySource::Machine => {}
        MemorySource::Cgroup => info!("the memory limit is {mib} MiB, as that of the cgroup"),
        MemorySource::Setting if limit.bytes() > system.bytes() => warn!(
            "{MEMORY_LIMIT} is {mib} MiB, but the system gives the node only {} MiB and may kill it: remove the setting",
            system.bytes() >> 20
        ),
        MemorySource::Setting => info!("the memory limit is {mib} MiB ({MEMORY_LIMIT})"),
    }
}

/// `read` returns no text for a missing file.
fn find(read: &dyn Fn(&Path) -> String) -> MemoryLimit {
    let machine_bytes =
        procfs::number(&read(Path::new("/proc/meminfo")), "MemTotal:").map_or(u64::MAX, |kib| kib << 10);
    let cgroups = read(Path::new("/proc/self/cgroup"));
    let mut cgroup_bytes = u64::MAX;
    for mount in read(Path::new("/proc/self/mountinfo")).lines() {
        for dir in cgroup_dirs(mount, &cgroups).unwrap_or_default() {
            let limits = LIMIT_FILES.iter().filter_map(|name| read(&dir.join(name)).trim().parse().ok());
            cgroup_bytes = limits.fold(cgroup_bytes, u64::min);
        }
    }
    if cgroup_bytes < machine_bytes {
        MemoryLimit::new(cgroup_bytes, MemorySource::Cgroup)
    } else {
        MemoryLimit::new(machine_bytes, MemorySource::Machine)
    }
}

/// The directories of the process's cgroup and its ancestors under a line of `mountinfo`. `None` for other mounts.
fn cgroup_dirs(mount: &str, cgroups: &str) -> Option<Vec<PathBuf>> {
    let (place, file_system) = mount.split_once(" - ")?;
    let controller = match file_system.split(' ').next()? {
        "cgroup2" => "",
        "cgroup" if file_system.split([' ', ',']).any(|option| option == "memory") => "memory",
        _ => return None,
    };
    let own = cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        controllers.split(',').any(|name| name == controller).then_some(path)
    })?;
    let mut fields = place.split(' ').skip(3);
    // systemd's names have backslashes, which this file escapes.
    let root = fields.next()?.replace("\\134", "\\");
    let mount_point = Path::new(fields.next()?);
    // A container's mount may begin at its own cgroup.
    let below = Path::new(own).strip_prefix(root).ok()?;
    Some(below.ancestors().map(|dir| mount_point.join(dir)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_2: &str = "30 24 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw";

    fn found(mount: &str, cgroups: &str, limits: &[(&str, &str)]) -> (u64, MemorySource) {
        let system = [
            ("/proc/meminfo", "MemTotal:  4194304 kB"),
            ("/proc/self/mountinfo", mount),
            ("/proc/self/cgroup", cgroups),
        ];
        let limit = find(&|path| {
            let file = system.iter().chain(limits).find(|(name, _)| Path::new(name) == path);
            file.map(|(_, text)| format!("{text}\n")).unwrap_or_default()
        });
        (limit.bytes() >> 20, limit.source())
    }

    #[test]
    fn the_lowest_limit_of_a_cgroup_and_its_ancestors_applies() {
        let limits = [("/cg/pod/app/memory.max", "max"), ("/cg/pod/memory.max", "268435456")];
        assert_eq!(found(VERSION_2, "0::/pod/app", &limits), (256, MemorySource::Cgroup));
        assert_eq!(found(VERSION_2, "0::/other", &limits), (4_096, MemorySource::Machine));
        assert_eq!(found(VERSION_2, "0::/", &[("/cg/memory.high", "134217728")]).0, 128);
    }

    #[test]
    fn a_container_of_version_1_has_its_own_cgroup_at_the_mount_point() {
        let mount = "40 35 0:33 /docker/ab /cg/memory ro - cgroup cgroup rw,memory";
        let with = |limit| {
            found(
                mount,
                "5:cpu,cpuacct:/x\n4:memory:/docker/ab\n0::/",
                &[("/cg/memory/memory.limit_in_bytes", limit)],
            )
        };
        assert_eq!(with("134217728"), (128, MemorySource::Cgroup));
        assert_eq!(with("9223372036854771712"), (4_096, MemorySource::Machine));
    }
}
