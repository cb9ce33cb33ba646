//! Clocks, sleeping and random numbers.

use std::time::Duration;

use nix::libc::{self, c_int, c_uint, c_void, clockid_t, time_t, timespec, timeval};
use nix::sys::time::TimeSpec;

use crate::kernel::{self, EPOCH, Event, Kernel};

replace! { real;
    fn clock_gettime(clock: clockid_t, out: *mut timespec) -> c_int {
        let now = match clock {
            libc::CLOCK_REALTIME => kernel::with(Kernel::read_wall_clock),
            _ => kernel::with(Kernel::read_clock),
        };
        out.write(*TimeSpec::from(now).as_ref());
        0
    }

    /// Returns the true date, because only RocksDB calls it, and all hosts share its timers.
    fn gettimeofday(out: *mut timeval, zone: *mut c_void) -> c_int {
        let now = true_date();
        out.write(timeval { tv_sec: now.as_secs() as time_t, tv_usec: now.subsec_micros().into() });
        0
    }

    fn time(out: *mut time_t) -> time_t where (out.is_null()) {
        true_date().as_secs() as time_t
    }

    fn clock_nanosleep(clock: clockid_t, flags: c_int, time: *const timespec, left: *mut timespec)
    -> c_int {
        pause(if flags == libc::TIMER_ABSTIME { until(&*time) } else { duration(&*time) })
    }

    fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
        pause(duration(&*time))
    }

    fn usleep(micros: c_uint) -> c_int {
        pause(Duration::from_micros(micros.into()))
    }

    fn sched_yield() -> c_int {
        pause(Duration::ZERO)
    }

    fn getrandom(out: *mut u8, length: usize, flags: c_uint) -> isize {
        kernel::with(|kernel| (0..length).for_each(|at| out.add(at).write(kernel.random.u8(..))));
        length.cast_signed()
    }
}

pub(super) fn until(deadline: &timespec) -> Duration {
    duration(deadline).saturating_sub(true_date())
}

fn duration(time: &timespec) -> Duration {
    TimeSpec::from(*time).into()
}

fn true_date() -> Duration {
    kernel::with(|kernel| EPOCH + kernel.now)
}

fn pause(duration: Duration) -> c_int {
    kernel::wait(Event::Timeout, Some(duration));
    0
}
