"""Real clients against the simulated cluster of `tidelog-sim serve`."""
