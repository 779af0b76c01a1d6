"""Object stores on loopback, with made-up keys."""
